//! The command line: options, help, and what is said about mistakes.

mod after_mistake;
mod dash;
mod help;
mod hints;
mod names;
mod one_wrong_word;
mod options;
mod shell_text;
mod time_zones;
mod usage;
