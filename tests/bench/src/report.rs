//! The results, as a table and as JSON.

use std::time::Duration;

use serde_json::{Value, json};

use crate::stack::Stack;

/// A quantity that was measured several times.
struct Figure {
    /// The name of the measured stack.
    stack: &'static str,
    name: String,
    /// `s`, `ms`, `KiB` or `MiB`; empty for a count.
    unit: &'static str,
    /// One value for each run, in order.
    values: Vec<f64>,
}

impl Figure {
    fn sorted(&self) -> Vec<f64> {
        let mut values = self.values.clone();
        values.sort_by(f64::total_cmp);
        values
    }

    fn median(&self) -> Option<f64> {
        let values = self.sorted();
        let middle = values.len() / 2;
        match values.len() {
            0 => None,
            count if count % 2 == 1 => Some(values[middle]),
            _ => Some((values[middle - 1] + values[middle]) / 2.0),
        }
    }

    fn shown(&self, value: f64) -> String {
        match self.unit {
            "s" | "ms" => format!("{value:.3}"),
            "MiB" => format!("{value:.1}"),
            _ => format!("{value:.0}"),
        }
    }
}

#[derive(Default)]
pub(crate) struct Report {
    figures: Vec<Figure>,
}

impl Report {
    /// Adds a value to a stack's figure of this name. Figures of the same name are kept adjacent.
    pub(crate) fn add(
        &mut self,
        stack: impl Into<&'static str>,
        name: &str,
        unit: &'static str,
        value: f64,
    ) {
        let stack = stack.into();
        if let Some(figure) = self.figures.iter_mut().find(|f| f.stack == stack && f.name == name) {
            figure.values.push(value);
            return;
        }
        let other = self.figures.iter().rposition(|figure| figure.name == name);
        let at = other.map_or(self.figures.len(), |at| at + 1);
        self.figures.insert(at, Figure { stack, name: name.to_owned(), unit, values: vec![value] });
    }

    pub(crate) fn add_time(&mut self, stack: impl Into<&'static str>, name: &str, time: Duration) {
        self.add(stack, name, "s", time.as_secs_f64());
    }

    pub(crate) fn print(&self, as_json: bool) {
        if as_json {
            println!("{:#}", self.json());
        } else {
            print!("{}", self.table());
        }
    }

    /// Lines with median, lowest and highest value.
    fn table(&self) -> String {
        let width = self.figures.iter().map(|figure| figure.name.chars().count()).max();
        let width = width.unwrap_or_default();
        let mut text = format!(
            "{:width$}  {:10}  {:>4}  {:>9}  {:>9}  {:>9}  {:>4}\n",
            "", "stack", "unit", "median", "lowest", "highest", "runs"
        );
        for figure in &self.figures {
            let values = figure.sorted();
            let (Some(median), [lowest, ..], [.., highest]) =
                (figure.median(), &values[..], &values[..])
            else {
                continue;
            };
            let [median, lowest, highest] = [median, *lowest, *highest].map(|v| figure.shown(v));
            text.push_str(&format!(
                "{:width$}  {:10}  {:>4}  {median:>9}  {lowest:>9}  {highest:>9}  {:>4}\n",
                figure.name,
                figure.stack,
                figure.unit,
                values.len()
            ));
        }
        text
    }

    /// JSON with all values: Systole's in `figures`, the others in `baseline`.
    fn json(&self) -> Value {
        let figure = |figure: &Figure| {
            json!({
                "name": figure.name,
                "unit": figure.unit,
                "median": figure.median(),
                "values": figure.values,
            })
        };
        let of = |is_ours: bool| -> Vec<Value> {
            let wanted = |figure: &&Figure| (figure.stack == Stack::Systole.name()) == is_ours;
            self.figures.iter().filter(wanted).map(figure).collect()
        };
        json!({ "figures": of(true), "baseline": of(false) })
    }
}

#[cfg(test)]
mod tests {
    use super::{Report, Stack};

    #[test]
    fn medians_and_bounds() {
        let mut report = Report::default();
        for value in [3.0, 1.0, 2.0] {
            report.add(Stack::Systole, "odd", "s", value);
        }
        for value in [10.0, 40.0, 20.0, 30.0] {
            report.add(Stack::Systole, "even", "KiB", value);
        }
        assert_eq!(report.figures[0].median(), Some(2.0));
        assert_eq!(report.figures[1].median(), Some(25.0));
        let words: Vec<String> =
            report.table().lines().nth(2).unwrap().split_whitespace().map(str::to_owned).collect();
        assert_eq!(words, ["even", "Systole", "KiB", "25", "10", "40", "4"]);
        assert_eq!(report.json()["figures"][0]["values"][1], 1.0);
    }

    #[test]
    fn baseline_follows_its_figure() {
        let mut report = Report::default();
        report.add(Stack::Systole, "first", "s", 1.0);
        report.add(Stack::Systole, "second", "s", 2.0);
        report.add(Stack::Pacemaker, "first", "s", 3.0);
        assert_eq!(report.figures[1].stack, "Pacemaker");
        assert_eq!(report.json()["baseline"][0]["median"], 3.0);
        assert_eq!(report.json()["figures"][0]["median"], 1.0);
    }
}
