//! The options that select the *store*, which is where locks are kept: in Redis or in lock files.
//! Nearly every tasklock command accepts these options.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PathBufValueParser, StringValueParser};

use super::declaration::FileScope::Anywhere;
use super::declaration::ValueKind::{Identifier, Path, StoreUrl};
use super::declaration::options;
use crate::cli::values;

options! {
    /// The options that select the store and say how to connect to it.
    #[heading = "Store"]
    pub struct StoreArgs {
        /// Store for the locks, such as redis://HOST
        ///
        /// To share locks between hosts, give the URL of a Redis or Valkey server, in the form
        /// `redis://[USER:PASSWORD@]HOST[:PORT][/DB]` or `unix:///PATH`. For Sentinel, use
        /// `redis+sentinel://HOST,HOST/MASTER`, and for a Cluster, use `redis+cluster://HOST,HOST`.
        /// To connect with TLS, replace `redis` with `rediss` in the scheme.
        ///
        /// To lock on a single host, use lock files: `local:` keeps them in a directory that is
        /// private to the current user, and `local:/DIR` keeps them in a directory of your choice.
        /// If no URL is configured, tasklock uses `local:` and prints a warning.
        ///
        /// Other users can see command lines in ps(1), so put a URL that contains a password in a
        /// configuration file, in --url-file or in TASKLOCK_URL instead.
        #[option(URL = "url", parser = StringValueParser::new(),
            value_name = "URL", short = 'u', kind = StoreUrl, files = Anywhere, environment,
            common)]
        pub url: Option<String>,

        /// Read the store URL from FILE
        ///
        /// Using a file keeps the Redis password off the command line and out of the command's
        /// environment. The file can contain just the URL, or it can be an environment file with
        /// comments and other variables, as long as it contains only one store URL.
        ///
        /// If Redis rejects the password, tasklock reads the file again, so you can rotate
        /// passwords and short-lived tokens while jobs are running. Rereading works only if FILE is
        /// a regular file, because a pipe can be read only once.
        #[option(URL_FILE = "url-file", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, settings_file, files = Anywhere, environment,
            alternative_to = &URL)]
        pub url_file: Option<PathBuf>,

        /// Fail with exit code 78 unless Redis is configured
        ///
        /// Without a store URL, tasklock falls back on lock files, which don't exclude jobs on
        /// other hosts. Use this option wherever the URL might go missing, such as in a CI job that
        /// gets TASKLOCK_URL from a secret.
        ///
        /// If you set this option in a configuration file or an environment variable, you can still
        /// use lock files for a single run by passing `--url local:` on the command line.
        #[option(REQUIRE_REDIS = "require-redis", parser = values::boolean,
            files = Anywhere, environment)]
        pub require_redis: bool,

        /// Read FILE instead of the user's configuration file
        ///
        /// By default, tasklock reads `/etc/tasklock/config.toml` and then
        /// `~/.config/tasklock/config.toml`. FILE takes the place of
        /// `~/.config/tasklock/config.toml` only. tasklock still reads the system-wide file, but
        /// the settings in FILE take priority. FILE may also be a pipe, as in `--config
        /// <(generate-config)`.
        ///
        /// Because a pipe can be read only once, tasklock passes the store settings from a pipe on
        /// to the command as environment variables. A URL that contains a password isn't passed on.
        #[option(CONFIG = "config", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, settings_file, environment)]
        pub config: Option<PathBuf>,

        /// Time limit for each request to the store
        ///
        /// A request that takes longer than DUR counts as failed. The default is 5s. With a short
        /// --ttl, tasklock lowers the default to fit. Raise the limit if your Redis server is slow
        /// or far away; you may then need a longer --ttl as well.
        ///
        /// The first lookup of the server's host name has a separate limit of six times DUR
        /// (normally 30 seconds), which leaves time to try a second name server if the first is
        /// down.
        #[option(STORE_TIMEOUT = "store-timeout", parser = values::nonzero_duration,
            value_name = "DUR", files = Anywhere, environment)]
        pub store_timeout: Option<Duration>,

        /// Prefix for tasklock's keys in Redis
        ///
        /// Locks with different prefixes are independent, even if they have the same name. This
        /// lets several environments, such as staging and production, share one Redis server. All
        /// hosts that should exclude each other must use the same prefix.
        #[option(KEY_PREFIX = "key-prefix", parser = values::key_prefix,
            value_name = "P", default = "task_lock:", kind = Identifier, files = Anywhere,
            environment)]
        pub key_prefix: String,

        /// Trust the CA certificates in FILE
        ///
        /// tasklock trusts the certificates in FILE instead of the system's certificate
        /// authorities. Use this option if the Redis server's certificate comes from a private CA.
        /// If the server's certificate is self-signed, pass a copy of that certificate. The file
        /// must be in PEM format.
        #[option(TLS_CA = "tls-ca", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, files = Anywhere, environment)]
        pub tls_ca: Option<PathBuf>,

        /// Client certificate to present to Redis
        ///
        /// Use this option together with --tls-key if the server requires mutual TLS. The file must
        /// be in PEM format.
        #[option(TLS_CERT = "tls-cert", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, files = Anywhere, environment)]
        pub tls_cert: Option<PathBuf>,

        /// Private key for the client certificate
        ///
        /// The key must match the certificate given with --tls-cert. It must be in PEM format and
        /// can't be protected by a passphrase.
        #[option(TLS_KEY = "tls-key", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, files = Anywhere, environment)]
        pub tls_key: Option<PathBuf>,

        /// Don't verify the Redis server's certificate
        ///
        /// The connection is still encrypted, but an attacker who can intercept it could pose as
        /// the server and steal the password. Prefer --tls-ca, which also works with a self-signed
        /// certificate.
        #[option(TLS_INSECURE = "tls-insecure", parser = values::boolean,
            files = Anywhere, environment)]
        pub tls_insecure: bool,
    }
}
