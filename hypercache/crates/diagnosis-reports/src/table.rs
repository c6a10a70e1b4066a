//! Builds a table column by column.

use hypercache_base::human::NOTHING;
use hypercache_base::table;
use hypercache_base::table::Align;

use crate::names::{escape, name, unless_default};

/// Formats a figure.
pub(crate) type Format = fn(f64) -> String;

/// A table with one line for each row. A column whose cells are all empty is left out.
pub(crate) struct Table<'a, R> {
    rows: &'a [R],
    /// The titles, and then the rows.
    cells: Vec<Vec<String>>,
    columns: Vec<Align>,
}

impl<'a, R> Table<'a, R> {
    pub(crate) fn of(rows: &'a [R]) -> Self {
        Self { rows, cells: vec![Vec::new(); rows.len() + 1], columns: Vec::new() }
    }

    pub(crate) fn column(mut self, title: &str, align: Align, cell: impl Fn(&R) -> String) -> Self {
        self.append(title, align, self.rows.iter().map(cell).collect());
        self
    }

    pub(crate) fn names(self, title: &str, text: fn(&R) -> &str) -> Self {
        self.column(title, Align::Left, |row| name(text(row)))
    }

    /// As `names`, but left out if all rows have the default store or user.
    pub(crate) fn names_unless_default(self, title: &str, text: fn(&R) -> &str) -> Self {
        let has_any = self.rows.iter().any(|row| !unless_default(text(row)).is_empty());
        if has_any { self.names(title, text) } else { self }
    }

    pub(crate) fn figures<F: Into<Option<f64>>>(
        self,
        title: &str,
        figure: fn(&R) -> F,
        format: Format,
    ) -> Self {
        self.column(title, Align::Right, |row| figure(row).into().map(format).unwrap_or_default())
    }

    /// As `figures`, but left out if all numbers are 0.
    pub(crate) fn figures_unless_zero(self, title: &str, figure: fn(&R) -> f64, format: Format) -> Self {
        let has_any = self.rows.iter().any(|row| figure(row) > 0.0);
        if has_any { self.figures(title, figure, format) } else { self }
    }

    /// A table without rows has no lines.
    pub(crate) fn lines(self) -> Vec<String> {
        if self.columns.is_empty() { Vec::new() } else { table::lines(&self.columns, &self.cells) }
    }

    fn append(&mut self, title: &str, align: Align, cells: Vec<String>) {
        if cells.iter().all(String::is_empty) {
            return;
        }
        let cells = cells.iter().map(|cell| if cell.is_empty() { NOTHING } else { cell.as_str() });
        for (row, cell) in self.cells.iter_mut().zip([title].into_iter().chain(cells)) {
            row.push(escape(cell.as_bytes()));
        }
        self.columns.push(align);
    }
}
