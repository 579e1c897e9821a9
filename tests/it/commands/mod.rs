//! The subcommands.

mod at_terminal;
mod doctor;
mod hidden_tokens;
mod hold;
mod looking;
mod stats;
mod stop;
mod wait;
