//! Hides secrets. The function to use depends on where the text is going.
//!
//! | Destination | Function | What it hides |
//! |---|---|---|
//! | an error message that repeats a value or a path | [`redact::hide_secrets`], through `printable::user_value` and `printable::path` | everything from the start of a URL, a token or a PEM block |
//! | the program's name in the store, and in an error about starting it | [`redact::hide_assigned_value`] and [`redact::hide_secrets`] | also the value of `NAME=value` |
//! | `--reason` and `--holder` in the store, and the text for a hook | [`redact::hide_credentials`] | passwords in URLs, tokens and private keys, but not ordinary links |
//! | a job's recorded output and last line, in the store or for a hook | [`Mask`], through `Excerpt::of` and `last_line` | passwords in URLs, and whatever `secret_values.rs` and `named_secrets.rs` find |
//! | all output | `Tokens::hide` in `output/tokens.rs` | the lock tokens that this process knows |
//!
//! The URLs of the store and the hook need no search, because their own types print them without secrets.

mod mask;
mod named_secrets;
mod quotes;
pub mod redact;
pub mod secret_values;

pub use self::mask::Mask;
