//! The characters that charts are drawn with.

use crate::output::style::{Screen, Tone};

/// Marks the part of the time axis that is older than the stored history.
pub const NOT_RECORDED: char = '╌';

/// Draws a vertical grid line below each label on the time axis.
pub const GRID: char = '·';

/// Bars of increasing height. The full block is left out, because it would touch the row above.
const BARS: [char; 7] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇'];

/// The bar whose height represents `share`, a fraction between 0 and 1.
pub fn bar(share: f64) -> char {
    let level = (share * BARS.len() as f64) as usize;
    BARS[level.min(BARS.len() - 1)]
}

/// The symbol that marks the end of a run, so that problems stand out even without colour. A
/// successful run has no marker.
pub fn marker(tone: Tone) -> Option<char> {
    match tone {
        Tone::Running => Some('▶'),
        Tone::Unclear => Some('?'),
        Tone::Bad => Some('✗'),
        Tone::Faint => Some('○'),
        Tone::Plain | Tone::Heading | Tone::Good => None,
    }
}

/// The symbol that represents runs of this tone in the text below the chart.
pub fn representative(tone: Tone) -> char {
    marker(tone).unwrap_or('▆')
}

pub fn paint(symbol: char, tone: Tone, screen: Screen) -> String {
    screen.paint(tone, &symbol.to_string())
}
