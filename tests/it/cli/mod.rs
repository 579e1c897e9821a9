//! The command line: options, help, and what is said about mistakes.

mod after_mistake;
mod background;
mod help;
mod hints;
mod lost_words;
mod names;
mod one_wrong_word;
mod options;
mod shell_text;
mod time_zones;
mod usage;
