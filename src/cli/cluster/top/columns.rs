//! Tables that leave out their least important columns where the terminal is narrow.

use crate::cli::shared::table::Table;

/// An empty cell. A column that has only empty cells is left out.
pub(super) const NONE: &str = "-";

pub(super) struct Column<T> {
    pub(super) head: &'static str,
    /// The column with the highest rank is left out first. A column of rank 0 is always shown.
    pub(super) rank: u8,
    pub(super) cell: Cell<T>,
}

pub(super) enum Cell<T> {
    Text(fn(&T) -> String),
    Number(fn(&T) -> f64),
}

/// The heading and the rows. They may still be wider than `width`.
pub(super) fn table<T>(columns: &[Column<T>], rows: &[T], width: Option<usize>) -> Vec<String> {
    let has_content = |column: &&Column<T>| rows.iter().any(|row| column.text(row) != NONE);
    let mut shown: Vec<&Column<T>> = columns.iter().filter(has_content).collect();
    loop {
        let lines = lines(&shown, rows);
        let fits = width.is_none_or(|width| lines.iter().all(|it| it.chars().count() <= width));
        let highest = shown.iter().map(|column| column.rank).max().unwrap_or(0);
        if fits || highest == 0 {
            return lines;
        }
        shown.retain(|column| column.rank != highest);
    }
}

fn lines<T>(columns: &[&Column<T>], rows: &[T]) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let mut table = Table::new(columns.iter().map(|column| column.head));
    rows.iter().for_each(|row| table.add_row(columns.iter().map(|column| column.text(row))));
    table.align_right((0..columns.len()).filter(|at| matches!(columns[*at].cell, Cell::Number(_))));
    table.lines().map(|line| line.trim_end().to_owned()).collect()
}

impl<T> Column<T> {
    fn text(&self, row: &T) -> String {
        match self.cell {
            Cell::Text(text) => Some(text(row)).filter(|it| !it.is_empty()),
            Cell::Number(number) => Some(number(row)).filter(|it| *it > 0.0).map(short),
        }
        .unwrap_or_else(|| NONE.to_owned())
    }
}

/// A number in at most five characters.
pub(super) fn short(number: f64) -> String {
    match number {
        ..0.05 if number > 0.0 => "<0.1".to_owned(),
        ..9.95 => format!("{number:.1}").trim_end_matches(".0").to_owned(),
        ..9_999.5 => format!("{number:.0}"),
        ..999_500.0 => format!("{:.0}k", number / 1e3),
        ..99_950_000.0 => format!("{:.1}M", number / 1e6),
        _ => format!("{:.0}M", number / 1e6),
    }
}
