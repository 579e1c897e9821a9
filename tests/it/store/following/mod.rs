//! A run follows its server when names and connections change without a sign.

mod names;
mod wakeups;
