//! Draws a lock's *track*: the part of a chart row that shows its runs along the time axis.

use super::axis::Label;
use super::row::{Row, Run};
use super::symbols;
use crate::output::style::{Screen, Tone};

/// What happened during the slice of time that one character of the track stands for.
#[derive(Clone, Copy, Debug, Default)]
struct Slice {
    /// The fraction of the slice during which the lock was held. Concurrent runs add up, so this
    /// can exceed 1.
    busy: f64,
    /// The most severe tone among the runs that overlap the slice. Tones are ordered by severity.
    worst_active: Option<Tone>,
    /// The most severe tone among the runs that end in the slice.
    worst_ending: Option<Tone>,
}

impl Slice {
    /// The symbol for the slice, or `None` if nothing ran.
    fn symbol(self) -> Option<(char, Tone)> {
        if let Some(tone) = self.worst_ending
            && let Some(marker) = symbols::marker(tone)
        {
            return Some((marker, tone));
        }
        self.worst_active
            .map(|tone| (symbols::bar(self.busy), tone))
    }
}

/// Draws a track that is `width` characters wide. `width` must not be zero.
pub fn render(row: &Row, labels: &[Label], width: usize, screen: Screen) -> String {
    let mut slices = vec![Slice::default(); width];
    for run in &row.runs {
        add_run(&mut slices, run);
    }

    let first_recorded_column = match row.history_start {
        Some(position) => (position * width as f64) as usize,
        None => 0,
    };

    let mut track = String::new();
    for (column, slice) in slices.iter().enumerate() {
        let (symbol, tone) = match slice.symbol() {
            Some(symbol) => symbol,
            None if column < first_recorded_column => (symbols::NOT_RECORDED, Tone::Faint),
            None if labels.iter().any(|label| label.column == column) => {
                (symbols::GRID, Tone::Faint)
            }
            None => (' ', Tone::Plain),
        };
        track += &symbols::paint(symbol, tone, screen);
    }
    track
}

/// Records `run` in every slice that it touches. Even the shortest run touches one slice.
fn add_run(slices: &mut [Slice], run: &Run) {
    // Convert the run's positions, which range from 0 to 1, into columns.
    let start = run.start * slices.len() as f64;
    let end = run.end * slices.len() as f64;
    let last = (end as usize).min(slices.len() - 1);
    let first = (start as usize).min(last);

    for (column, slice) in (first..).zip(&mut slices[first..=last]) {
        let slice_start = column as f64;
        let overlap = end.min(slice_start + 1.0) - start.max(slice_start);
        slice.busy += overlap.max(0.0);
        slice.worst_active = slice.worst_active.max(Some(run.tone()));
    }

    let last_slice = &mut slices[last];
    last_slice.worst_ending = last_slice.worst_ending.max(Some(run.tone()));
}
