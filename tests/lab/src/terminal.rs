//! A terminal on a host, for testing terminal UIs.

use crate::Cluster;

const ROWS: usize = 30;
const COLUMNS: usize = 120;
/// Terminal output is appended to this file.
const WRITTEN: &str = "/run/terminal";
/// The pipe for keyboard input.
const KEYS: &str = "/run/terminal-keys";
/// Switches to the alternate screen. Terminal UIs begin with this sequence.
const BEGIN: &str = "\x1b[?1049h";

/// A terminal on a node.
pub struct Terminal<'a> {
    cluster: &'a Cluster,
    node: &'a str,
}

impl<'a> Terminal<'a> {
    /// Runs a shell script on a new terminal (package bsdutils).
    pub fn open(cluster: &'a Cluster, node: &'a str, script: &str) -> Terminal<'a> {
        // A pipe that is opened read-write neither blocks on open nor reaches EOF when the other side closes.
        let run = format!(
            "rm -f {KEYS} {WRITTEN}; mkfifo {KEYS}
            export TERM=xterm SHELL=/bin/sh
            exec script -q -f -c 'stty rows {ROWS} cols {COLUMNS}; {script}' {WRITTEN} <>{KEYS} >/dev/null"
        );
        cluster.spawn(node, &["sh", "-c", &run]).expect("the host is on");
        cluster.wait("there is a terminal", || {
            cluster.sh(node, &format!("test -s {WRITTEN}")).is_ok()
        });
        Terminal { cluster, node }
    }

    /// Types keys, with escapes as in printf(1).
    pub fn press(&self, keys: &str) {
        let press = format!("printf '{keys}' >{KEYS}");
        self.cluster.sh(self.node, &press).expect("the terminal is open");
    }

    /// The current screen contents.
    pub fn screen(&self) -> String {
        let written = self.cluster.sh(self.node, &format!("cat {WRITTEN}"));
        drawn(&written.expect("the terminal is open"))
    }

    /// Waits until the screen satisfies `condition`, and returns it.
    #[track_caller]
    pub fn wait(&self, what: &str, condition: impl Fn(&str) -> bool) -> String {
        let mut screen = String::new();
        self.cluster.wait(what, || {
            screen = self.screen();
            condition(&screen)
        });
        screen
    }
}

/// Renders the screen of the last terminal UI. Supports the sequences that ratatui uses: cursor positioning
/// and clearing the screen.
fn drawn(written: &str) -> String {
    let written = written.rsplit(BEGIN).next().unwrap_or_default();
    let mut rows = vec![vec![' '; COLUMNS]; ROWS];
    let (mut row, mut column) = (0, 0);
    for sequence in written.split("\x1b[").skip(1) {
        let Some(end) = sequence.find(|c: char| c.is_ascii_alphabetic()) else { continue };
        let (arguments, text) = sequence.split_at(end);
        if text.starts_with('H') {
            let numbers = arguments.split(';').map(|number| number.parse().unwrap_or(1_usize));
            let numbers: Vec<usize> = numbers.collect();
            (row, column) = (numbers[0] - 1, numbers.get(1).map_or(0, |column| column - 1));
        } else if text.starts_with('J') {
            rows.iter_mut().for_each(|row| row.fill(' '));
        }
        for letter in text.chars().skip(1) {
            if let Some(place) = rows.get_mut(row).and_then(|row| row.get_mut(column)) {
                *place = letter;
            }
            column += 1;
        }
    }
    let rows = rows.iter().map(|row| row.iter().collect::<String>());
    rows.map(|row| format!("{}\n", row.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::drawn;

    #[test]
    fn the_screen_shows_the_last_write_to_each_cell() {
        let written =
            "$ watch\n\x1b[?1049h\x1b[1;1H\x1b[1mone two\x1b[2;3Hthree\x1b[0m\x1b[1;5Hsix";
        assert_eq!(drawn(written).trim_end(), "one six\n  three");
        assert_eq!(drawn("\x1b[1;1Hold\x1b[2J\x1b[1;2Hnew").trim_end(), " new");
    }
}
