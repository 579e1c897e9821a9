//! Hides secrets. The function to use depends on where the text is going.
//!
//! | Destination | Function | What it hides |
//! |---|---|---|
//! | an error message that repeats a value or a path | [`redact::hide_secrets`], through `printable::user_value` and `printable::path` | everything after `://`, `TASKLOCK_TOKEN=` or the start of a PEM block |
//! | a message that names the file of a password, a private key or a store URL | `shown` in `config/secret_file.rs` | the part of the path that doesn't exist |
//! | the program's name in the store, and in an error about starting it | [`redact::hide_assigned_value`] and [`redact::hide_secrets`] | also the value of `NAME=value` |
//! | `--reason` and `--holder` in the store, and the text for a hook | [`redact::hide_credentials`] | the credentials in URLs, and what follows `TASKLOCK_TOKEN=` or the start of a private key |
//! | a job's recorded output and last line, in the store or for a hook | [`Mask`], through `Excerpt::of` and `last_line` | the credentials in URLs, the values that `run/setup/secrets.rs` collects with `secret_values.rs`, and what `named_secrets.rs`, `command_words.rs` and `killed_command.rs` find |
//! | tasklock's own messages | `Tokens::hide` in `output/tokens.rs` | a lock token that was passed in the wrong place |
//!
//! A job's own output is passed on as it is. Only the recorded copy is masked.
//!
//! The URLs of the store and the hook need no search, because their own types print them without secrets.

mod command_words;
mod killed_command;
mod mask;
mod named_secrets;
mod quotes;
pub mod redact;
mod redis_logins;
pub mod search;
pub mod secret_values;
mod url_credentials;

pub use self::command_words::CommandWords;
pub use self::mask::{KnownSecrets, Mask};
