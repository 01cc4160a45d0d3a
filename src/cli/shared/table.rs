//! Lays out text in columns, without borders. A table may have a row for each key of a store, so
//! all its cells share one buffer, and each is measured once.

use std::fmt;
use std::iter::repeat_n;
use std::ops::Range;

use unicode_width::UnicodeWidthStr;

/// A wider cell sticks out of its column, so that one huge value does not multiply the output.
const MOST_WIDTH: usize = 65_535;
const GAP: usize = 2;

/// Rows under a heading. It is displayed with a space before each line, and none after it.
pub(crate) struct Table {
    columns: Vec<Column>,
    /// Row by row, beginning with the heading.
    cells: Vec<Cell>,
    text: String,
}

#[derive(Clone, Copy, Default)]
struct Column {
    width: usize,
    is_right: bool,
}

struct Cell {
    place: Range<usize>,
    width: usize,
}

impl Table {
    pub(crate) fn new(heading: impl IntoIterator<Item: AsRef<str>>) -> Self {
        let heading = Vec::from_iter(heading);
        let columns = vec![Column::default(); heading.len()];
        let mut table = Self { columns, cells: Vec::new(), text: String::new() };
        table.add_row(heading);
        table
    }

    /// Adds a row, which may lack its last cells.
    pub(crate) fn add_row(&mut self, row: impl IntoIterator<Item: AsRef<str>>) {
        let mut row = row.into_iter();
        for column in &mut self.columns {
            let cell = row.next();
            let text = cell.as_ref().map_or("", AsRef::as_ref);
            let width = if text.is_ascii() { text.len() } else { text.width() };
            column.width = column.width.max(width.min(MOST_WIDTH));
            self.cells.push(Cell { place: self.text.len()..self.text.len() + text.len(), width });
            self.text.push_str(text);
        }
    }

    /// Aligns the columns with these indexes to the right.
    pub(crate) fn align_right(&mut self, columns: impl IntoIterator<Item = usize>) {
        columns.into_iter().for_each(|at| self.columns[at].is_right = true);
    }

    /// The lines, each as wide as all columns.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        self.cells.chunks(self.columns.len().max(1)).map(|row| self.line(row))
    }

    fn line(&self, row: &[Cell]) -> String {
        let mut line = Vec::with_capacity(self.columns.iter().map(|it| it.width + GAP).sum());
        for (cell, column) in row.iter().zip(&self.columns) {
            let free = column.width.saturating_sub(cell.width);
            let before = if column.is_right { free } else { 0 };
            line.extend(repeat_n(b' ', before));
            line.extend_from_slice(self.text[cell.place.clone()].as_bytes());
            line.extend(repeat_n(b' ', free - before + GAP));
        }
        line.truncate(line.len() - GAP);
        String::from_utf8(line).expect("it has only texts and spaces")
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines().enumerate().try_for_each(|(at, line)| {
            f.write_str(if at == 0 { " " } else { "\n " })?;
            f.write_str(line.trim_end())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_cells_look() {
        let mut table = Table::new(["KEY", "N", "NOTE"]);
        table.add_row(["日本語", "10", "ü"]);
        table.add_row(["a", "2"]);
        table.align_right([1]);
        assert_eq!(table.to_string(), " KEY      N  NOTE\n 日本語  10  ü\n a        2");
        assert_eq!(table.lines().last().unwrap(), "a        2      ");
    }

    #[test]
    fn a_huge_cell_stays_whole_and_widens_other_rows_only_up_to_a_limit() {
        let huge = "v".repeat(2 * MOST_WIDTH);
        let mut table = Table::new(["VALUE"]);
        table.add_row([&huge]);
        assert_eq!(Vec::from_iter(table.lines().map(|it| it.len())), [MOST_WIDTH, huge.len()]);
    }
}
