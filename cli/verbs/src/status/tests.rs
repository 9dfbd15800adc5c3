//! Screen snapshot tests, stored as text in `tests/screens`.
//!
//! A file starts with a description. Each `---` is followed by keys, and then by the screen after they are
//! pressed. `size=80x24` resizes it; `lost` and `found` disconnect and reconnect the daemon.
//! `UPDATE_EXPECT=1` rewrites the snapshots. The cluster is the CIB in `cluster.xml`.

use std::fs;
use std::path::Path;

use admin_base::cib::FileCib;
use admin_ops::Cluster;
use admin_ops::operate::command::{Command, NodeAction};
use admin_ops::state::status;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::Size;
use ratatui::style::Color;

use super::answer::answer;
use super::draw::draw;
use super::screen::{Effect, Screen, wrapped};

const SIZE: Size = Size { width: 80, height: 24 };

fn directory() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/screens")
}

/// A simulated user session.
struct User {
    screen: Screen,
    cluster: Cluster,
    _file: tempfile::NamedTempFile,
}

impl User {
    fn new() -> User {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::copy(directory().join("cluster.xml"), file.path()).unwrap();
        let cib = FileCib::open(file.path().to_str().unwrap(), Default::default()).unwrap();
        let screen = Screen::new(SIZE, false);
        let mut user = User { screen, cluster: Cluster::in_file(cib), _file: file };
        user.look();
        user
    }

    fn look(&mut self) {
        self.screen.on_status(status::of(&mut self.cluster).unwrap());
    }

    /// Presses a key and answers any resulting request synchronously.
    fn press(&mut self, key: KeyCode) {
        let wish = self.screen.on_key(KeyEvent::new(key, KeyModifiers::NONE));
        if let Some(Effect::Ask(question)) = wish {
            let answer = answer(&question, &mut self.cluster).map_err(|e| crate::text_of(&e));
            self.screen.on_response(&question, answer);
            self.look();
        }
    }

    fn follow(&mut self, word: &str) {
        let code = match word {
            "lost" => {
                let reason = "cannot reach the cluster daemon at /run/systole/systole.sock";
                return self.screen.on_loss("12:00:00".to_owned(), reason.to_owned());
            }
            "found" => return self.look(),
            "Up" => KeyCode::Up,
            "Down" => KeyCode::Down,
            "Home" => KeyCode::Home,
            "End" => KeyCode::End,
            "Enter" => KeyCode::Enter,
            "Esc" => KeyCode::Esc,
            word => match word.strip_prefix("size=").and_then(|size| size.split_once('x')) {
                Some((width, height)) => {
                    let (width, height) = (width.parse().unwrap(), height.parse().unwrap());
                    self.screen.size = Size { width, height };
                    return;
                }
                None => KeyCode::Char(word.parse().unwrap()),
            },
        };
        self.press(code);
    }
}

fn drawn(screen: &Screen) -> Buffer {
    let Size { width, height } = screen.size;
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| draw(screen, frame)).unwrap();
    terminal.backend().buffer().clone()
}

fn picture(screen: &Screen) -> String {
    let buffer = drawn(screen);
    let rows = buffer.content().chunks(usize::from(screen.size.width));
    let text = |row: &[ratatui::buffer::Cell]| -> String {
        row.iter().map(ratatui::buffer::Cell::symbol).collect()
    };
    rows.map(|row| format!("{}\n", text(row).trim_end())).collect()
}

#[test]
fn screens_match_snapshots() {
    for entry in fs::read_dir(directory()).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|end| end != "txt") {
            continue;
        }
        let expected = fs::read_to_string(&path).unwrap();
        let (head, _) = expected.split_once("--- ").unwrap();
        let (mut user, mut now) = (User::new(), head.to_owned());
        for keys in expected.lines().filter_map(|line| line.strip_prefix("--- ")) {
            keys.split_whitespace().for_each(|word| user.follow(word));
            now += &format!("--- {keys}\n{}", picture(&user.screen));
        }
        expect_test::expect_file![path].assert_eq(&now);
    }
}

#[test]
fn colours_are_used_unless_disabled() {
    let mut user = User::new();
    let has_colours = |screen: &Screen| {
        let buffer = drawn(screen);
        buffer.content().iter().any(|cell| cell.fg != Color::Reset || cell.bg != Color::Reset)
    };
    assert!(!has_colours(&user.screen));
    user.screen.is_coloured = true;
    assert!(has_colours(&user.screen));
}

#[test]
fn renders_at_any_size() {
    let mut user = User::new();
    for keys in ["Esc", "lost", "?", "Esc m", "End c"] {
        keys.split(' ').for_each(|word| user.follow(word));
        for (width, height) in [(0, 0), (1, 1), (2, 3), (7, 5), (300, 2)] {
            user.screen.size = Size { width, height };
            drawn(&user.screen);
        }
    }
}

#[test]
fn response_does_not_steal_focus_while_typing() {
    let mut user = User::new();
    user.screen.on_key(KeyCode::Char('/').into());
    "vip".chars().for_each(|letter| user.press(KeyCode::Char(letter)));
    user.press(KeyCode::Enter);
    let Some(Effect::Ask(question)) = user.screen.on_key(KeyCode::Char('c').into()) else {
        panic!("the effects are asked for first");
    };
    // Only one request is in flight at a time.
    assert_eq!(user.screen.on_key(KeyCode::Char('r').into()), None);
    user.screen.on_key(KeyCode::Char('/').into());
    let effects = answer(&question, &mut user.cluster).unwrap();
    user.screen.on_response(&question, Ok(effects));
    assert_eq!(user.screen.on_key(KeyCode::Char('y').into()), None);
    assert_eq!(user.screen.filter, "vipy");

    // The response is not lost.
    user.press(KeyCode::Enter);
    assert!(picture(&user.screen).contains("Clear the failures of vip"));
}

#[test]
fn an_outdated_preview_is_replaced_by_the_new_one() {
    let mut user = User::new();
    "/ a l p h a Enter M".split(' ').for_each(|word| user.follow(word));
    let other = Command::Node("beta".to_owned(), NodeAction::Standby);
    let preview = other.preview(&mut user.cluster).unwrap();
    other
        .confirm(&mut user.cluster, &admin_ops::writing::preview::Previewed::of(&preview))
        .unwrap();
    user.press(KeyCode::Char('y'));
    let shown = picture(&user.screen);
    assert!(shown.contains("Nothing was done") && shown.contains("y apply"), "{shown}");
    assert!(!status::of(&mut user.cluster).unwrap().nodes[0].is_in_maintenance());

    user.press(KeyCode::Char('y'));
    assert!(status::of(&mut user.cluster).unwrap().nodes[0].is_in_maintenance());
}

#[test]
fn lines_are_word_wrapped() {
    assert_eq!(wrapped("  one two three", 9), ["  one two", "    three"]);
    assert_eq!(wrapped("extraordinary", 5), ["extra", "  ord", "  ina", "  ry"]);
    assert_eq!(wrapped("", 5), [""]);
    assert_eq!(wrapped("ab", 0), ["a", "b"]);
}
