//! Lays out tables without borders.
//!
//! Columns in which every cell is blank are left out. If the table is still wider than the screen,
//! the optional columns are dropped, and then the widest columns are truncated until it fits.
//!
//! That layout, and the need to hide tokens before a cell is truncated, are why we don't use a library.

use crate::output::style::{Screen, Styled, Tone};
use crate::output::width::{cut, width};

/// The number of spaces between two columns.
const GAP: usize = 2;

/// Columns aren't truncated below this width, because they would become unreadable.
const MIN_WIDTH: usize = 6;

const NOTE_INDENT: &str = "  ";

#[derive(Clone, Copy, Debug)]
pub struct Column {
    title: &'static str,
    overflow: Overflow,
}

/// What happens to a column if the table is too wide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Overflow {
    Truncate,
    Keep,
    /// The column is dropped. Of several such columns, the leftmost goes first.
    Hide,
    /// The column is dropped only when it is the last one, so that no other column moves.
    HideIfLast,
}

impl Column {
    /// A column that may be truncated.
    pub const fn new(title: &'static str) -> Column {
        Column {
            title,
            overflow: Overflow::Truncate,
        }
    }

    /// A column that keeps its full width, for values such as times that are useless if truncated.
    pub const fn fixed(title: &'static str) -> Column {
        Column {
            title,
            overflow: Overflow::Keep,
        }
    }

    /// A column that is shown only if there is room.
    pub const fn optional(title: &'static str) -> Column {
        Column {
            title,
            overflow: Overflow::Hide,
        }
    }

    /// An optional column at the end of a table whose columns have to keep their positions.
    pub const fn trailing(title: &'static str) -> Column {
        Column {
            title,
            overflow: Overflow::HideIfLast,
        }
    }
}

/// A row of a table with `N` columns.
#[derive(Debug)]
pub struct Row<const N: usize> {
    pub cells: [Styled; N],
    /// Text to show on its own line below the row. It doesn't affect the column widths.
    pub note: Option<String>,
}

/// Returns the header, followed by the text of each row. A table without rows has no header either.
pub fn render<const N: usize>(
    columns: &[Column; N],
    rows: Vec<Row<N>>,
    screen: Screen,
) -> impl Iterator<Item = String> + use<N> {
    let layout = Layout::new(columns, &rows, screen);

    let titles = columns.map(|column| Styled::new(column.title, Tone::Faint));
    let header = layout.render_cells(&titles);
    let header = (!header.is_empty()).then_some(header);

    let body = rows.into_iter().map(move |row| layout.render_row(&row));
    header.into_iter().chain(body)
}

/// The width that is left on the screen for one more column, or `None` if the width is unlimited.
pub fn spare_width<const N: usize>(
    columns: &[Column; N],
    rows: &[Row<N>],
    screen: Screen,
) -> Option<usize> {
    let used = Layout::new(columns, rows, screen).width() + GAP;
    Some(screen.max_width()?.saturating_sub(used))
}

/// Which columns are shown, and how wide they are.
struct Layout {
    columns: Vec<VisibleColumn>,
    screen: Screen,
}

struct VisibleColumn {
    /// The position of the column's cell in each row.
    index: usize,
    width: usize,
    overflow: Overflow,
}

impl Layout {
    fn new<const N: usize>(columns: &[Column; N], rows: &[Row<N>], screen: Screen) -> Layout {
        let mut visible = Vec::new();
        for (index, column) in columns.iter().enumerate() {
            let cell_widths = rows.iter().map(|row| width(&row.cells[index].text));
            let widest_cell = cell_widths.max().unwrap_or(0);
            if widest_cell > 0 {
                visible.push(VisibleColumn {
                    index,
                    width: widest_cell.max(width(column.title)),
                    overflow: column.overflow,
                });
            }
        }

        let mut layout = Layout {
            columns: visible,
            screen,
        };
        layout.hide_optional_columns();
        layout.truncate_widest_columns();
        layout
    }

    fn width(&self) -> usize {
        let text: usize = self.columns.iter().map(|column| column.width).sum();
        let gaps = GAP * self.columns.len().saturating_sub(1);
        text + gaps
    }

    fn is_too_wide(&self) -> bool {
        self.screen
            .max_width()
            .is_some_and(|max| self.width() > max)
    }

    /// Drops optional columns until the table fits or none are left.
    fn hide_optional_columns(&mut self) {
        while self.is_too_wide() {
            let Some(index) = self.next_to_hide() else {
                return;
            };
            self.columns.remove(index);
        }
    }

    fn next_to_hide(&self) -> Option<usize> {
        if self.columns.last()?.overflow == Overflow::HideIfLast {
            return Some(self.columns.len() - 1);
        }
        self.columns
            .iter()
            .position(|column| column.overflow == Overflow::Hide)
    }

    /// Repeatedly narrows the widest truncatable column by one character, until the table fits or
    /// no such column is wider than [`MIN_WIDTH`].
    fn truncate_widest_columns(&mut self) {
        while self.is_too_wide() {
            let widest = self
                .columns
                .iter_mut()
                .filter(|column| column.overflow == Overflow::Truncate)
                .max_by_key(|column| column.width);
            match widest {
                Some(column) if column.width > MIN_WIDTH => column.width -= 1,
                _ => return,
            }
        }
    }

    fn render_row<const N: usize>(&self, row: &Row<N>) -> String {
        let line = self.render_cells(&row.cells);
        let Some(note) = &row.note else {
            return line;
        };

        let note = match self.screen.max_width() {
            Some(max) => cut(note, max.saturating_sub(NOTE_INDENT.len()), '…'),
            None => note.clone(),
        };
        format!("{line}\n{NOTE_INDENT}{note}")
    }

    /// Aligns the cells on one line. Padding is added before each cell rather than after it, so
    /// that the line has no trailing spaces.
    fn render_cells(&self, cells: &[Styled]) -> String {
        let mut line = String::new();
        let mut line_width = 0;
        let mut column_start = 0;

        for column in &self.columns {
            // On a very narrow screen, even the truncated columns may not all fit.
            let room = match self.screen.max_width() {
                Some(max) => column.width.min(max.saturating_sub(column_start)),
                None => column.width,
            };

            let cell = &cells[column.index];
            if room > 0 && !cell.text.is_empty() {
                let text = cut(&cell.text, room, '…');
                line += &" ".repeat(column_start.saturating_sub(line_width));
                line += &self.screen.paint(cell.tone, &text);
                line_width = column_start + width(&text);
            }
            column_start += column.width + GAP;
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(max_width: Option<usize>) -> String {
        let columns = [
            Column::new("NAME"),
            Column::new("STATE"),
            Column::optional("SKIPPED"),
            Column::new("HOLDER"),
        ];
        let rows = vec![
            Row {
                cells: ["深夜", "free", "", ""].map(Styled::plain),
                note: None,
            },
            Row {
                cells: ["b", "held", "", "root@web3"].map(Styled::plain),
                note: Some("last words".to_owned()),
            },
        ];

        let lines: Vec<String> =
            render(&columns, rows, Screen::monochrome(max_width, true)).collect();
        lines.join("\n")
    }

    #[test]
    fn empty_columns_are_omitted_and_the_widest_are_truncated() {
        let whole = "NAME  STATE  HOLDER\n深夜  free\nb     held   root@web3\n  last words";
        assert_eq!(table(None), whole);
        assert_eq!(table(Some(22)), whole);
        assert_eq!(table(Some(20)), whole.replace("root@web3", "root@w…"));
        assert_eq!(table(Some(9)), "NAME  ST…\n深夜  fr…\nb     he…\n  last w…");
    }
}
