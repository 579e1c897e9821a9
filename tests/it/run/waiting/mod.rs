//! `--wait` and `--jitter`: runs that wait for their turn.

mod acquiring;
mod giving_up;
mod messages;
