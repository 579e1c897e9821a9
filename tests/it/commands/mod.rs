//! The subcommands.

mod acquire;
mod at_terminal;
mod doctor;
mod hidden_tokens;
mod layout;
mod looking;
mod many_locks;
mod pause;
mod stats;
mod stop;
