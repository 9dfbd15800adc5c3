//! Layered graph layout: places boxes in rows so that most edges point down.

use std::fmt;

/// The size of a box.
pub(super) const WIDTH: i32 = 164;
pub(super) const HEIGHT: i32 = 46;
/// The space between boxes.
const BESIDE: i32 = 16;
const BELOW: i32 = 54;
/// The margin around the diagram.
const MARGIN: i32 = 6;
/// Maximum boxes per row, to fit a phone screen.
const ABREAST_MAX: usize = 6;

/// The kind of edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The lower resource starts after the upper one.
    After,
    /// The lower resource is colocated with the upper one.
    With,
    /// The lower resource avoids the upper one's node.
    Apart,
}

/// The CSS class name.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::After => "after",
            Kind::With => "with",
            Kind::Apart => "apart",
        })
    }
}

/// The upper left corner of a box.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Corner {
    pub(super) x: i32,
    pub(super) y: i32,
}

/// A line between two boxes, as an SVG path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) path: String,
    pub(super) kind: Kind,
}

#[derive(Debug, Default)]
pub(super) struct Diagram {
    pub(super) width: i32,
    pub(super) height: i32,
    pub(super) boxes: Vec<Corner>,
    pub(super) lines: Vec<Line>,
}

/// Places `count` boxes that these edges connect.
pub(super) fn place(count: usize, edges: &[(usize, usize, Kind)]) -> Diagram {
    let rows = rows(count, edges);
    let widest = rows.iter().map(Vec::len).max().unwrap_or(0) as i32;
    let width = widest * (WIDTH + BESIDE) - BESIDE + 2 * MARGIN;
    let mut boxes = vec![Corner::default(); count];
    for (number, row) in (0..).zip(&rows) {
        let own = row.len() as i32 * (WIDTH + BESIDE) - BESIDE;
        for (at, member) in (0..).zip(row) {
            let x = (width - own) / 2 + at * (WIDTH + BESIDE);
            boxes[*member] = Corner { x, y: MARGIN + number * (HEIGHT + BELOW) };
        }
    }
    let lines =
        edges.iter().map(|(from, to, kind)| line(boxes[*from], boxes[*to], *kind)).collect();
    let height = rows.len() as i32 * (HEIGHT + BELOW) - BELOW + 2 * MARGIN;
    Diagram { width: width.max(0), height: height.max(0), boxes, lines }
}

/// Assigns boxes to rows. Lower rows depend on upper ones, except in cycles.
fn rows(count: usize, edges: &[(usize, usize, Kind)]) -> Vec<Vec<usize>> {
    let mut depth = vec![0; count];
    for _ in 0..count {
        for (from, to, _) in edges.iter().filter(|(_, _, kind)| *kind != Kind::Apart) {
            // Cap the depth so that cycles terminate.
            depth[*to] = depth[*to].max((depth[*from] + 1).min(count));
        }
    }
    let mut levels: Vec<usize> = depth.clone();
    levels.sort_unstable();
    levels.dedup();
    let mut rows: Vec<Vec<usize>> = Vec::new();
    let mut place = vec![0; count];
    for level in levels {
        let mut row: Vec<usize> = (0..count).filter(|member| depth[*member] == level).collect();
        // Place boxes below their dependencies.
        row.sort_by_key(|member| {
            let above =
                edges.iter().filter(|(_, to, _)| to == member).map(|(from, ..)| place[*from]);
            let (sum, number) = above.fold((0, 0), |(sum, number), at| (sum + at, number + 1));
            (sum * 100usize).checked_div(number).unwrap_or(0)
        });
        for part in row.chunks(ABREAST_MAX) {
            part.iter().enumerate().for_each(|(at, member)| place[*member] = at);
            rows.push(part.to_vec());
        }
    }
    rows
}

fn line(from: Corner, to: Corner, kind: Kind) -> Line {
    // Offset edges of different kinds so that they do not overlap.
    let shift = match kind {
        Kind::After => -14,
        Kind::With => 14,
        Kind::Apart => 0,
    };
    let middle = |at: Corner| at.x + WIDTH / 2 + shift;
    let (x1, x2) = (middle(from), middle(to));
    let path = if to.y > from.y {
        let (y1, y2) = (from.y + HEIGHT, to.y - 2);
        format!("M{x1} {y1}C{x1} {} {x2} {} {x2} {y2}", y1 + BELOW / 2, y2 - BELOW / 2)
    } else {
        // Route upward and sideways edges below both boxes.
        let (y1, y2) = (from.y + HEIGHT, to.y + HEIGHT + 2);
        let low = y1.max(y2) + BELOW / 2;
        format!("M{x1} {y1}C{x1} {low} {x2} {low} {x2} {y2}")
    };
    Line { path, kind }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependents_are_placed_below() {
        let edges =
            [(0, 1, Kind::After), (1, 2, Kind::With), (0, 2, Kind::After), (3, 0, Kind::Apart)];
        assert_eq!(rows(4, &edges), [vec![0, 3], vec![1], vec![2]]);
        let picture = place(4, &edges);
        assert!(picture.boxes[2].y > picture.boxes[1].y);
        assert_eq!((picture.width, picture.lines.len()), (2 * WIDTH + BESIDE + 2 * MARGIN, 4));
    }

    #[test]
    fn handles_cycles_and_wide_rows() {
        let circle = [(0, 1, Kind::After), (1, 0, Kind::After)];
        let members: usize = rows(2, &circle).iter().map(Vec::len).sum();
        assert_eq!(members, 2);
        assert_eq!(rows(ABREAST_MAX + 1, &[]).len(), 2);
        assert_eq!((place(0, &[]).width, place(0, &[]).height), (0, 0));
    }
}
