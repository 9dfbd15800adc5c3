//! Tables and durations as people read them.

/// Aligns the cells of each column, with `gap` spaces between the columns. Returns a line for each row.
pub fn table<Row, Cell>(rows: &[Row], gap: usize) -> Vec<String>
where
    Row: AsRef<[Cell]>,
    Cell: AsRef<str>,
{
    let mut widths: Vec<usize> = Vec::new();
    for row in rows {
        widths.resize(widths.len().max(row.as_ref().len()), 0);
        for (width, cell) in widths.iter_mut().zip(row.as_ref()) {
            *width = cell.as_ref().chars().count().max(*width);
        }
    }

    let mut lines = Vec::new();
    for row in rows {
        let mut line = String::new();
        for (width, cell) in widths.iter().zip(row.as_ref()) {
            line += cell.as_ref();
            line += &" ".repeat(width - cell.as_ref().chars().count() + gap);
        }
        lines.push(line.trim_end().to_owned());
    }
    lines
}

/// A measured time, with the precision that suits its length.
pub fn duration(ms: u64) -> String {
    match ms {
        ..100 => format!("{ms} ms"),
        100..120_000 => format!("{}.{} s", (ms + 50) / 1000, (ms + 50) % 1000 / 100),
        _ => approximate_duration(i64::try_from(ms / 1000).unwrap_or(i64::MAX)),
    }
}

/// An age, in a single unit.
pub fn approximate_duration(seconds: i64) -> String {
    match seconds {
        ..60 => "< 1 min".to_owned(),
        60..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// `a`, `a and b`, or `a, b and c`.
pub fn listed(words: &[String]) -> String {
    match words {
        [most @ .., last] if !most.is_empty() => format!("{} and {last}", most.join(", ")),
        _ => words.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_longest_cell() {
        let rows = [["node", "state", "note"], ["é", "up", ""]];
        assert_eq!(table(&rows, 2), ["node  state  note", "é     up"]);
    }

    #[test]
    fn longer_times_have_larger_units() {
        assert_eq!([42, 9_990, 600_000].map(duration), ["42 ms", "10.0 s", "10 min"]);
        assert_eq!(
            [59, 61, 7200, 172_800].map(approximate_duration),
            ["< 1 min", "1 min", "2 h", "2 days"]
        );
    }
}
