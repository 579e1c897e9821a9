//! What goes wrong during the month.

use std::ops::Range;

use super::{DAY, HOUR, Minutes};
use crate::support::rng::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Illness {
    Fails,
    /// Every other run fails, on average, with changing errors.
    Flaps,
    /// The run goes on until someone fixes the job.
    Hangs,
    /// The crontab entry is gone.
    Disappears,
    /// The command line is invalid.
    HasTypo,
}

pub(super) type Spell = Range<Minutes>;

pub(super) fn illnesses(rng: &mut Rng, month: &Spell) -> Vec<(Spell, Illness)> {
    use Illness::{Disappears, Fails, Flaps, Hangs, HasTypo};

    let spells = spells(rng, month, 14 * DAY, &[HOUR, 8 * HOUR, 3 * DAY]);
    Vec::from_iter(spells.into_iter().map(|spell| {
        (
            spell,
            *rng.pick(&[Fails, Flaps, Hangs, Disappears, HasTypo]),
        )
    }))
}

pub(super) fn store_outages(rng: &mut Rng, month: &Spell) -> Vec<Spell> {
    let mut outages = Vec::new();
    for outage in spells(rng, month, 5 * DAY, &[10, 6 * HOUR, 20 * HOUR]) {
        // A short outage comes first, which must not silence the real one.
        let blip = outage.start - *rng.pick(&[20, 2 * HOUR]);
        outages.extend([blip..blip + 5, outage]);
    }
    outages
}

pub(super) fn hook_outages(rng: &mut Rng, month: &Spell) -> Vec<Spell> {
    spells(rng, month, 3 * DAY, &[20, 8 * HOUR])
}

/// Draws spells that are at least six hours apart. Each is at most as long as one of the `limits`.
fn spells(rng: &mut Rng, month: &Spell, longest_gap: Minutes, limits: &[Minutes]) -> Vec<Spell> {
    let mut spells = Vec::new();
    let mut end = month.start;
    while end < month.end {
        let start = end + 6 * HOUR + rng.below(longest_gap as usize) as Minutes;
        let limit = *rng.pick(limits);
        end = start + 1 + rng.below(limit as usize) as Minutes;
        spells.push(start..end);
    }

    // A mishap in the night when the clocks change would hide a false alarm about that change.
    let evening = month.start + 13 * DAY + 8 * HOUR;
    spells.retain(|spell| spell.end < evening || spell.start > evening + 14 * HOUR);
    spells
}
