//! The rules for `--sequence`. For each source of build numbers, `State::sequences` has the highest
//! number that was granted the lock, or that `--once-key` has found to be deployed already.

use super::State;
use crate::model::limits::SOURCES_MAX;
use crate::model::{GrantedSequence, Holder, Sequence, StoreTime};

impl State {
    /// The later build that makes a run with `sequence` outdated, if any.
    pub(super) fn outdated_by(&self, sequence: &Sequence) -> Option<&GrantedSequence> {
        let granted = self.sequences.get(&sequence.source)?;
        granted.sequence().is_after(sequence).then_some(granted)
    }

    /// Records `sequence` as its source's highest build. If there are too many sources, the
    /// least recently used source is dropped.
    pub(super) fn record_sequence(&mut self, sequence: &Sequence, holder: &Holder, now: StoreTime) {
        self.sequences.remove(&sequence.source);

        if self.sequences.len() >= SOURCES_MAX
            && let Some((oldest, _)) = self.sequences.iter().min_by_key(|(_, granted)| granted.at)
        {
            let oldest = oldest.clone();
            self.sequences.remove(&oldest);
        }

        let granted = GrantedSequence {
            source: sequence.source.clone(),
            number: sequence.number,
            holder: holder.clone(),
            at: now,
            ..GrantedSequence::default()
        };
        self.sequences.insert(sequence.source.clone(), granted);
    }
}
