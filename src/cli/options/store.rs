//! The options that select the *store*, which is where locks are kept: in Redis or in lock files.
//! Nearly every tasklock command accepts these options.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PathBufValueParser, StringValueParser};

use super::declaration::FileScope::Anywhere;
use super::declaration::ValueKind::{Identifier, Path, StoreUrl};
use super::declaration::Writers::OnlyUserAndRoot;
use super::declaration::options;
use crate::cli::values;

options! {
    /// The options that select the store and say how to connect to it.
    #[heading = "Store"]
    pub struct StoreArgs {
        /// Store for the locks, such as redis://HOST
        ///
        /// For Redis or Valkey, give `redis://[USER:PASSWORD@]HOST[:PORT][/DB]`, `unix:///PATH`,
        /// `redis+sentinel://HOST,HOST/MASTER` or `redis+cluster://HOST,HOST`. For TLS, start the
        /// URL with `rediss` instead of `redis`. For lock files, give `local:/DIR`, or `local:`
        /// (the default) for a private directory. Keep passwords off the command line, which other
        /// users can see.
        #[option(URL = "url", parser = StringValueParser::new(),
            value_name = "URL", short = 'u', kind = StoreUrl, files = Anywhere, environment,
            common)]
        pub url: Option<String>,

        /// Read the store URL from FILE
        ///
        /// FILE contains just the URL, or is an environment file, such as an application's `.env`.
        /// In an environment file, tasklock finds the store URL whatever its variable is called, so
        /// the file must not contain two different store URLs.
        ///
        /// You can [change the password](redis.md#change-the-password) in FILE while jobs are
        /// running.
        ///
        /// If FILE is a named pipe, its writer has to open it within --store-timeout, and finish
        /// within twelve times that limit.
        #[option(URL_FILE = "url-file", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, settings_file, files = Anywhere, environment,
            alternative_to = &URL)]
        pub url_file: Option<PathBuf>,

        /// Read the Redis password from FILE
        ///
        /// FILE contains just the password, without percent-encoding. It is used unless the URL has
        /// a password of its own. A user name stays in the URL, as in `redis://USER@HOST`.
        ///
        /// Everything in FILE is part of the password, except for a byte order mark and a final line
        /// ending.
        ///
        /// tasklock ignores a password file that has a lower
        /// [precedence](configuration.md#precedence) than the URL, because its password may be
        /// meant for another server:
        ///
        /// | Where the password file is named | Applies to |
        /// |---|---|
        /// | On the command line | Every URL. |
        /// | In TASKLOCK_PASSWORD_FILE | Every URL, except one from --url or --url-file on the command line. |
        /// | By an enclosing tasklock | That run's server, with any database or user, unless the URL has a password file of its own. |
        /// | In the user's configuration file | A URL in that file, or in the system-wide file. |
        /// | In the system-wide configuration file | A URL in that file. |
        ///
        /// A `[lock.NAME]` section with its own `url` also needs its own `password-file`, because
        /// the one at the top of the file doesn't apply to it.
        ///
        /// You can [change the password](redis.md#change-the-password) in FILE while jobs are
        /// running. If the command calls tasklock again, FILE must not be a pipe, which can be read
        /// only once.
        #[option(PASSWORD_FILE = "password-file", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, settings_file, files = Anywhere, environment,
            writers = OnlyUserAndRoot)]
        pub password_file: Option<PathBuf>,

        /// Exit with 78 unless Redis is configured
        ///
        /// Without this option, tasklock uses lock files if no URL is set, and lock files don't
        /// exclude other hosts.
        ///
        /// If you set this option in a configuration file or an environment variable, a single run
        /// can still use lock files by passing `--url local:`. If that run's command calls tasklock
        /// again, the inner call needs its own `--url local:`.
        #[option(REQUIRE_REDIS = "require-redis", parser = values::boolean,
            files = Anywhere, environment, common)]
        pub require_redis: bool,

        /// Read FILE instead of the user's configuration file
        ///
        /// tasklock then ignores `~/.config/tasklock/config.toml`. It still reads
        /// `/etc/tasklock/config.toml`, but the settings in FILE take precedence.
        ///
        /// A tasklock inside the command can't read a pipe again, so if FILE is a pipe, its [store
        /// options](#store-options) are passed on as environment variables, except for a URL that
        /// contains a password. The inner call may then use another store, such as local lock
        /// files. To prevent that, make FILE a regular file, or set TASKLOCK_URL yourself.
        #[option(CONFIG = "config", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, settings_file, environment)]
        pub config: Option<PathBuf>,

        /// Time limit for each request to the store
        ///
        /// The default is 5s, or less with a short --ttl. Raise it if your server can be slow to answer.
        ///
        /// --ttl has to leave room for both --store-timeout and --kill-after. If it doesn't,
        /// tasklock runs nothing, and tells you which --ttl you need.
        ///
        /// Two operations may take longer than DUR. The first lookup of the server's host name may
        /// take six times DUR. And if hundreds of runs use one lock file at once, each run may wait
        /// twelve times DUR for its turn to update the file.
        #[option(STORE_TIMEOUT = "store-timeout", parser = values::nonzero_duration,
            value_name = "DUR", files = Anywhere, environment)]
        pub store_timeout: Option<Duration>,

        /// Prefix for tasklock's keys in Redis
        ///
        /// Locks with different prefixes are independent, even if they have the same name.
        ///
        /// Quotation marks in the value of TASKLOCK_KEY_PREFIX, which `docker run --env-file` keeps,
        /// count as part of the prefix. Change a prefix on all hosts together, while no job is running.
        #[option(KEY_PREFIX = "key-prefix", parser = values::key_prefix,
            value_name = "P", default = "task_lock:", kind = Identifier, files = Anywhere,
            environment)]
        pub key_prefix: String,

        /// Trust the CA certificates in FILE
        ///
        /// This PEM file replaces the system's CAs. It may be the server's self-signed certificate.
        ///
        /// If FILE is the Redis server's own certificate, tasklock doesn't check that the
        /// certificate matches the server's host name.
        #[option(TLS_CA = "tls-ca", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, files = Anywhere, environment)]
        pub tls_ca: Option<PathBuf>,

        /// Client certificate to present to Redis
        ///
        /// For mutual TLS, give a PEM file, together with --tls-key.
        #[option(TLS_CERT = "tls-cert", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, files = Anywhere, environment)]
        pub tls_cert: Option<PathBuf>,

        /// Private key for the client certificate
        ///
        /// The key must be in PEM format, without a passphrase.
        #[option(TLS_KEY = "tls-key", parser = PathBufValueParser::new(),
            value_name = "FILE", kind = Path, files = Anywhere, environment)]
        pub tls_key: Option<PathBuf>,

        /// Don't verify the Redis server's certificate
        ///
        /// An attacker could then pose as the server and steal the password, so prefer --tls-ca.
        #[option(TLS_INSECURE = "tls-insecure", parser = values::boolean,
            files = Anywhere, environment)]
        pub tls_insecure: bool,
    }
}
