//! The command line: options, help, and what is said about mistakes.

mod after_mistake;
mod guessed;
mod help;
mod names;
mod old;
mod options;
mod shell_text;
mod time_zones;
mod usage;
