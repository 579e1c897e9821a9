//! What a run asks of a store, and what the store answers.
//!
//! Start with `claim.rs`, and then read `replies.rs`. The rules that lead from a claim to a reply are in
//! `src/store`.

pub mod claim;
pub mod replies;
pub mod warning;
