//! Hidden options that exist only so that old scripts and configuration files keep working.

use clap::value_parser;

use super::declaration::FileScope::Anywhere;
use super::declaration::options;

options! {
    pub struct LegacyRunArgs {
        /// Exit with N instead of 79 if the lock is lost
        #[option(LOST_EXIT_CODE = "lost-exit-code", parser = value_parser!(u8),
            value_name = "N", files = Anywhere, hidden)]
        pub(super) lost_exit_code: Option<u8>,

        /// The maximum number of attempts in each --once-per period
        #[option(ONCE_ATTEMPTS = "once-attempts", parser = value_parser!(u32).range(1..=1000),
            value_name = "N", files = Anywhere, hidden)]
        pub(super) once_attempts: Option<u32>,

        /// Ignored, because the length of the history is fixed
        #[option(HISTORY = "history", parser = value_parser!(u32),
            value_name = "N", files = Anywhere, hidden)]
        _history: Option<u32>,
    }
}
