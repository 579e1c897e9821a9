//! The subcommands.

mod at_terminal;
mod doctor;
mod hold;
mod looking;
mod stats;
mod stop;
mod wait;
