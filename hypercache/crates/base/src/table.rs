//! Aligns cells in columns.

use unicode_width::UnicodeWidthStr as _;

#[derive(Debug, Clone, Copy)]
pub enum Align {
    Left,
    Right,
}

/// One line for each row, with two spaces between the columns. A row has a cell for each of `columns`.
pub fn lines(columns: &[Align], rows: &[Vec<String>]) -> Vec<String> {
    let mut lines = vec![String::new(); rows.len()];
    for (column, align) in columns.iter().enumerate() {
        let cells = rows.iter().map(|row| row[column].as_str());
        let width = cells.clone().map(|cell| cell.width()).max().unwrap_or_default();
        for (line, cell) in lines.iter_mut().zip(cells) {
            let padding = " ".repeat(width - cell.width());
            line.extend(match align {
                Align::Left => [cell, &padding, "  "],
                Align::Right => [&padding, cell, "  "],
            });
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell_on_a_terminal() {
        let rows = [["key", "n", "note"], ["鍵鍵", "100", ""], ["", "7", "x"]];
        let rows = rows.map(|row| Vec::from(row.map(str::to_owned)));
        let expected = ["key     n  note", "鍵鍵  100", "        7  x"];
        assert_eq!(lines(&[Align::Left, Align::Right, Align::Left], &rows), expected);
    }
}
