//! Makes sense of text that was damaged by copying and pasting.
//!
//! Editors, chat programs and word processors often mangle text before it reaches a configuration
//! file. They replace quotes and hyphens with typographic characters, and wrap long
//! lines. People also paste a whole `NAME=value` line where only the value belongs. The functions
//! here recover what was meant, or name the offending character. None of them does any I/O.

mod assignment;
mod typography;

pub use self::assignment::{NoValue, find_value};
pub use self::typography::{describe, plain, trim, unquote};
