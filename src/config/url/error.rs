//! Errors in store URLs. The messages never quote anything that could be a password.

use crate::cli::options::{RunOption, URL};
use crate::store::redis::Topology;
use crate::text::printable::TILDE_ADVICE;

/// An invalid store URL, or a TLS file that can't be used.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct InvalidSetting {
    /// The option to blame, such as `url` or `tls-ca`.
    pub option: &'static RunOption,
    pub message: String,
}

impl InvalidSetting {
    pub(super) fn new(option: &'static RunOption, problem: impl ToString) -> InvalidSetting {
        InvalidSetting {
            option,
            message: problem.to_string(),
        }
    }
}

impl From<UrlError> for InvalidSetting {
    fn from(error: UrlError) -> InvalidSetting {
        InvalidSetting::new(&URL, error)
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum UrlError {
    #[error(
        "there is more than one store URL; for a lock that survives the loss of a server, use \
         Sentinel or Cluster with --replicas"
    )]
    SeveralUrls,

    #[error(
        "there is more than one store URL, and they differ: give tasklock a file with only one"
    )]
    DifferentUrls,

    #[error("there is no store URL: add a line such as TASKLOCK_URL=redis://host")]
    NoUrl,

    #[error("the store URL contains a line break")]
    LineBreak,

    #[error("the store URL contains whitespace: remove it, or write a space as %20")]
    Whitespace,

    #[error(
        "the store URL contains an unexpanded environment variable: cron, systemd and \
         configuration files do not expand it, so write out its value"
    )]
    UnexpandedVariable,

    #[error(
        "the store URL has no known scheme: write local:/directory, redis://host, rediss://host, \
         unix:///path, redis+sentinel://host/master or redis+cluster://host"
    )]
    UnknownScheme,

    #[error("local: takes an absolute path, as in local:/run/lock")]
    RelativeDirectory,

    #[error("{TILDE_ADVICE}")]
    UnexpandedTilde,

    #[error("the lock directory contains a control character or whitespace other than a space")]
    WhitespaceInDirectory,

    #[error(
        "the store URL seems to have text after the directory: remove that text, or choose a path \
         without \"=\", \"://\" or \"#\" after a space"
    )]
    TextAfterDirectory,

    #[error(
        "the unix URL has no absolute path: write unix:///path/of/redis.sock[?db=N&user=U&pass=P]"
    )]
    RelativeSocket,

    #[error(
        "the socket's path seems to contain a password: put a \"?\" between the path and its options"
    )]
    PasswordInSocketPath,

    #[error("the store URL {defect}: write {scheme}://{}", syntax(*topology))]
    Malformed {
        defect: Defect,
        scheme: String,
        topology: Topology,
    },

    #[error("the password in the store URL contains \"{0}\": write it as %{code:X}", code = u32::from(*.0))]
    UnescapedInPassword(char),

    #[error("the database in the store URL is not a number")]
    InvalidDatabase,

    /// The option is one that other Redis clients accept, but tasklock doesn't. The message doesn't say
    /// to remove it, because the URL may be in the file of an application that needs the option.
    #[error("tasklock needs a store URL without the option \"{name}\": {advice}")]
    ForeignOption {
        name: &'static str,
        advice: &'static str,
    },

    /// The message doesn't name the option, because the name may really be the second half of a
    /// password that contains an unescaped `&`.
    #[error(
        "tasklock needs a store URL without unknown options: after the \"?\", it only supports {}=…",
        allowed.join("=…, ")
    )]
    UnknownOption { allowed: &'static [&'static str] },

    #[error("TLS options need a store URL that begins with rediss{}", .0.scheme_suffix())]
    TlsOptionsWithoutTls(Topology),

    #[error("--tls-cert and --tls-key have to be used together")]
    IncompleteClientIdentity,
}

/// A mistake in a TCP URL that is best explained by showing the right syntax. Each message completes
/// a sentence that starts with "the store URL".
#[derive(Debug, thiserror::Error)]
pub(super) enum Defect {
    #[error("has no \"//\"")]
    NoSlashes,
    #[error("seems to be a connection string with a password")]
    ConnectionString,
    #[error("has an encoded \"@\" in its host")]
    EncodedLogin,
    #[error("needs brackets around the IPv6 address, as in [::1]:6379")]
    BareIpv6Address,
    #[error("has no valid host")]
    InvalidHost,
    #[error("does not name the master with letters, digits, \".\", \"-\" or \"_\"")]
    InvalidMasterName,
    #[error("has several hosts, which need {scheme}+sentinel:// or {scheme}+cluster://")]
    SeveralHosts { scheme: String },
}

fn syntax(topology: Topology) -> &'static str {
    match topology {
        Topology::Standalone => "[user:pass@]host[:port][/db]",
        Topology::Sentinel => "[user:pass@]host[:port],…/master[/db]",
        Topology::Cluster => "[user:pass@]host[:port],…",
    }
}
