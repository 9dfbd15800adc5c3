//! Screen state and key handling, independent of the terminal, the cluster and the clock.

use admin_ops::configure::resource::placement::Scope;
use admin_ops::operate::command::{Command, NodeAction, ResourceAction};
use admin_ops::state::status::{Node, Resource, Status};
use admin_ops::writing::preview::{Changed, Previewed};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::Size;

use super::answer::{UiRequest, UiResponse};
use super::lines::{Line, Subject, lines};
use crate::preview::paragraphs;

/// The effect requested by a key press.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Quit,
    /// Send a request to the cluster; the response goes to [`Screen::on_response`].
    Ask(UiRequest),
}

/// Keys that act on the selected line, each with its hint label and description.
pub(super) const ACTIONS: [(char, &str, &str); 7] = [
    ('e', "explain", "Explain a resource's placement or a node's state"),
    ('m', "move", "Move a resource, or clear its move and ban constraints"),
    ('r', "restart", "Restart a resource"),
    ('c', "clean up", "Clear failures, and probe again"),
    ('l', "logs", "Show the last log lines of a resource"),
    ('s', "standby", "Toggle standby for a node"),
    ('M', "maintenance", "Toggle maintenance for a node"),
];

const OTHERS: [(&str, &str); 7] = [
    ("i", "List the latest incidents"),
    ("u", "List updates, deployments and other procedures"),
    ("Up, Down, PgUp, PgDn, Home, End", "Select a line, or scroll"),
    ("Enter", "The same as 'e'"),
    ("/", "Filter lines by text; Esc clears the filter"),
    ("Esc", "Close the current dialog"),
    ("q, Ctrl-C", "Quit"),
];

const OUTDATED: &str = "Nothing was done, because the cluster has changed since the preview. These are the effects now.";

/// Maximum rows for the lost-connection warning, to leave room for the status.
const WARNING_ROWS: usize = 4;

/// The overlay on top of the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Overlay {
    Nothing,
    /// The filter is being typed.
    Filter,
    /// Text; `command` is set if it is the preview of an action that awaits confirmation.
    Text {
        title: String,
        text: String,
        scroll: usize,
        command: Option<(Command, Previewed)>,
    },
    /// A menu of actions.
    Choice {
        title: String,
        commands: Vec<Command>,
        selected: usize,
    },
}

/// Complete UI state.
#[derive(Debug)]
pub(super) struct Screen {
    pub(super) size: Size,
    /// Whether the user wants colours.
    pub(super) is_coloured: bool,
    /// The last known status.
    status: Option<Status>,
    /// Time and reason of the connection loss.
    pub(super) lost: Option<(String, String)>,
    /// The selected line, counted without titles.
    pub(super) selected: usize,
    pub(super) filter: String,
    pub(super) over: Overlay,
    /// A result that has arrived while another overlay was open.
    unread: Option<Overlay>,
    /// The request in flight; at most one at a time.
    pub(super) in_flight: Option<UiRequest>,
    /// Result of the last key press.
    pub(super) message: String,
}

impl Screen {
    pub(super) fn new(size: Size, is_coloured: bool) -> Screen {
        Screen {
            size,
            is_coloured,
            status: None,
            lost: None,
            selected: 0,
            filter: String::new(),
            over: Overlay::Nothing,
            unread: None,
            in_flight: None,
            message: String::new(),
        }
    }

    /// The cluster summary line, and the other lines that match the filter.
    pub(super) fn lines(&self) -> Option<(Line, Vec<Line>)> {
        let mut all = lines(self.status.as_ref()?);
        let filter = self.filter.to_lowercase();
        let first = all.remove(0);
        all.retain(|line| {
            let is_found = line.text.to_lowercase().contains(&filter);
            filter.is_empty() || is_found && line.about != Subject::Nothing
        });
        Some((first, all))
    }

    /// Subjects of the selectable lines.
    fn subjects(&self) -> Vec<Subject> {
        let lines = self.lines().map(|(_, lines)| lines).unwrap_or_default();
        lines
            .into_iter()
            .map(|line| line.about)
            .filter(|about| *about != Subject::Nothing)
            .collect()
    }

    /// Subject of the selected line.
    pub(super) fn subject(&self) -> Subject {
        self.subjects().into_iter().nth(self.selected).unwrap_or(Subject::Nothing)
    }

    /// Updates the status, preserving the selection.
    pub(super) fn on_status(&mut self, status: Status) {
        let before = self.subject();
        self.status = Some(status);
        self.lost = None;
        let subjects = self.subjects();
        if subjects.get(self.selected) != Some(&before) {
            let moved = subjects.iter().position(|subject| *subject == before);
            self.select(moved.unwrap_or(self.selected));
        }
    }

    /// Records that the connection to the cluster is lost.
    pub(super) fn on_loss(&mut self, now: String, reason: String) {
        let since = self.lost.take().map_or(now, |(since, _)| since);
        self.lost = Some((since, reason));
    }

    pub(super) fn on_response(&mut self, question: &UiRequest, answer: Result<UiResponse, String>) {
        self.in_flight = None;
        let title = question.title();
        let (text, command) = match answer {
            Ok(UiResponse::Done) => {
                self.message = format!("Done: {title}");
                return;
            }
            Ok(UiResponse::Text(text)) => (text, None),
            Ok(UiResponse::Effects(command, preview)) => {
                (describe(&command, &preview), Some((command, Previewed::of(&preview))))
            }
            Ok(UiResponse::Outdated(command, preview)) => {
                let text = format!("{OUTDATED}\n\n{}", describe(&command, &preview));
                (text, Some((command, Previewed::of(&preview))))
            }
            Err(reason) => (reason, None),
        };

        // A user who is typing must not confirm an action by accident.
        let result = Overlay::Text { title: title.clone(), text, scroll: 0, command };
        if self.over == Overlay::Nothing {
            self.over = result;
        } else {
            self.message = format!("{title}: the result follows when you close this");
            self.unread = Some(result);
        }
    }

    pub(super) fn on_key(&mut self, key: KeyEvent) -> Option<Effect> {
        self.message.clear();
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return (key.code == KeyCode::Char('c')).then_some(Effect::Quit);
        }
        let effect = match &self.over {
            Overlay::Nothing => self.on_list_key(key.code),
            Overlay::Filter => {
                self.on_typed(key.code);
                None
            }
            Overlay::Text { .. } => self.on_text_key(key.code),
            Overlay::Choice { .. } => self.on_choice_key(key.code),
        };

        if self.over == Overlay::Nothing
            && let Some(unread) = self.unread.take()
        {
            self.over = unread;
        }
        effect
    }

    fn on_list_key(&mut self, key: KeyCode) -> Option<Effect> {
        if let Some(selected) = self.moved(key, self.selected) {
            self.select(selected);
            return None;
        }
        match key {
            KeyCode::Char('q') => return Some(Effect::Quit),
            KeyCode::Char('/') => self.over = Overlay::Filter,
            KeyCode::Char('?') => self.over = help(),
            KeyCode::Char('i') => return self.ask(UiRequest::Incidents),
            KeyCode::Char('u') => return self.ask(UiRequest::Procedures),
            KeyCode::Esc => self.keep_subject(String::clear),
            KeyCode::Enter => return self.act('e'),
            KeyCode::Char(key) => return self.act(key),
            _ => {}
        }
        None
    }

    fn on_typed(&mut self, key: KeyCode) {
        match key {
            KeyCode::Char(letter) => self.keep_subject(|filter| filter.push(letter)),
            KeyCode::Backspace => self.keep_subject(|filter| _ = filter.pop()),
            KeyCode::Esc => {
                self.keep_subject(String::clear);
                self.over = Overlay::Nothing;
            }
            KeyCode::Enter => self.over = Overlay::Nothing,
            _ => {}
        }
    }

    fn on_text_key(&mut self, key: KeyCode) -> Option<Effect> {
        let Overlay::Text { text, scroll, command, .. } = &self.over else { return None };
        if let (KeyCode::Char('y'), Some((command, seen))) = (key, command) {
            let question = UiRequest::Execute(command.clone(), seen.clone());
            self.over = Overlay::Nothing;
            return self.ask(question);
        }
        if matches!(key, KeyCode::Esc | KeyCode::Enter | KeyCode::Char('q' | 'n')) {
            self.over = Overlay::Nothing;
            return None;
        }
        let rows: usize = text.lines().map(|line| wrapped(line, self.width()).len()).sum();
        let last = rows.saturating_sub(self.height());
        let to = self.moved(key, *scroll).map(|to| to.min(last));
        if let (Overlay::Text { scroll, .. }, Some(to)) = (&mut self.over, to) {
            *scroll = to;
        }
        None
    }

    fn on_choice_key(&mut self, key: KeyCode) -> Option<Effect> {
        let Overlay::Choice { commands, selected, .. } = &self.over else { return None };
        let (last, chosen) = (commands.len().saturating_sub(1), commands.get(*selected).cloned());
        let to = self.moved(key, *selected).map(|to| to.min(last));
        match key {
            KeyCode::Enter => {
                self.over = Overlay::Nothing;
                return chosen.and_then(|command| self.ask(UiRequest::Predict(command)));
            }
            KeyCode::Esc | KeyCode::Char('q' | 'n') => self.over = Overlay::Nothing,
            _ => {
                if let (Overlay::Choice { selected, .. }, Some(to)) = (&mut self.over, to) {
                    *selected = to;
                }
            }
        }
        None
    }

    /// The position after a navigation key, or `None` for other keys. May be past the end.
    fn moved(&self, key: KeyCode, from: usize) -> Option<usize> {
        Some(match key {
            KeyCode::Up | KeyCode::Char('k') => from.saturating_sub(1),
            KeyCode::Down | KeyCode::Char('j') => from + 1,
            KeyCode::PageUp => from.saturating_sub(self.height() / 2),
            KeyCode::PageDown => from + self.height() / 2,
            KeyCode::Home => 0,
            KeyCode::End => usize::MAX,
            _ => return None,
        })
    }

    fn select(&mut self, index: usize) {
        self.selected = index.min(self.subjects().len().saturating_sub(1));
    }

    /// Changes the filter, preserving the selection if it is still visible. A search for a name selects that resource
    /// or node rather than a problem that mentions it, because no key applies to a problem.
    fn keep_subject(&mut self, change: impl FnOnce(&mut String)) {
        let before = self.subject();
        change(&mut self.filter);

        let subjects = self.subjects();
        let has_actions = |subject: &Subject| *subject != Subject::Attention;
        let kept = subjects.iter().position(|subject| *subject == before && has_actions(subject));
        self.selected = kept.or_else(|| subjects.iter().position(has_actions)).unwrap_or(0);
    }

    fn act(&mut self, key: char) -> Option<Effect> {
        let subject = self.subject();
        if !keys(&subject).contains(&key) {
            self.message = match ACTIONS.iter().find(|action| action.0 == key) {
                Some((_, name, _)) => format!("'{name}' does not apply to the selected line"),
                None => format!("'{key}' is not bound; '?' shows the keys"),
            };
            return None;
        }
        let node_is = |name: &str, state: fn(&Node) -> bool| {
            let nodes = self.status.iter().flat_map(|status| &status.nodes);
            nodes.filter(|node| node.name == name).any(state)
        };
        let command = match (key, subject) {
            ('e', Subject::Resource(resource) | Subject::Failure { resource, .. }) => {
                return self.ask(UiRequest::Explain(resource));
            }
            ('l', Subject::Resource(resource) | Subject::Failure { resource, .. }) => {
                return self.ask(UiRequest::Logs(resource));
            }
            ('e', Subject::Node(node)) => {
                let text = self.status.as_ref().map(|status| node_text(status, &node));
                let (title, text) = (format!("Node {node}"), text.unwrap_or_default());
                self.over = Overlay::Text { title, text, scroll: 0, command: None };
                return None;
            }
            ('m', Subject::Resource(resource)) => {
                self.over = self.places(&resource);
                return None;
            }
            ('r', Subject::Resource(resource)) => {
                Command::Resource(resource, ResourceAction::Restart)
            }
            ('c', Subject::Resource(resource)) => {
                Command::Resource(resource, ResourceAction::CleanUp { node: None })
            }
            ('c', Subject::Failure { resource, node }) => {
                Command::Resource(resource, ResourceAction::CleanUp { node: Some(node) })
            }
            ('c', Subject::Node(node)) => Command::CleanUpNode(node),
            ('s', Subject::Node(node)) if node_is(&node, Node::is_standby) => {
                Command::Node(node, NodeAction::Unstandby)
            }
            ('s', Subject::Node(node)) => Command::Node(node, NodeAction::Standby),
            ('M', Subject::Node(node)) if node_is(&node, Node::is_in_maintenance) => {
                Command::Node(node, NodeAction::Unmaintenance)
            }
            ('M', Subject::Node(node)) => Command::Node(node, NodeAction::Maintenance),
            _ => return None,
        };
        self.ask(UiRequest::Predict(command))
    }

    fn ask(&mut self, question: UiRequest) -> Option<Effect> {
        if let Some(in_flight) = &self.in_flight {
            self.message = format!("Another request is in progress: {}", in_flight.title());
            return None;
        }
        self.in_flight = Some(question.clone());
        Some(Effect::Ask(question))
    }

    /// Menu of destinations for a resource.
    fn places(&self, resource: &str) -> Overlay {
        let nodes = self.status.iter().flat_map(|status| &status.nodes);
        let nodes = nodes.filter(|node| node.is_online());
        let to =
            |node: &Node| ResourceAction::Move { node: node.name.clone(), scope: Scope::default() };
        let actions = nodes.map(to).chain([ResourceAction::Clear]);
        let commands =
            actions.map(|action| Command::Resource(resource.to_owned(), action)).collect();
        Overlay::Choice { title: format!("Choose a node for {resource}"), commands, selected: 0 }
    }

    /// The warning shown while disconnected.
    pub(super) fn warning(&self) -> Vec<String> {
        let Some((since, reason)) = &self.lost else { return Vec::new() };
        let shown = match self.status {
            Some(_) => " Showing the last known state.",
            None => "",
        };
        let text = format!("! No response since {since}: {reason}. Retrying.{shown}");
        let mut rows = wrapped(&text, self.width());
        rows.truncate(WARNING_ROWS);
        rows
    }

    /// Width available for text; the first column holds the selection marker.
    pub(super) fn width(&self) -> usize {
        usize::from(self.size.width).saturating_sub(1)
    }

    /// Rows available for the list or a text.
    pub(super) fn height(&self) -> usize {
        usize::from(self.size.height).saturating_sub(2 + self.warning().len())
    }
}

/// The keys of [`ACTIONS`] that apply to this subject.
pub(super) fn keys(subject: &Subject) -> &'static [char] {
    match subject {
        Subject::Resource(_) => &['e', 'm', 'r', 'c', 'l'],
        Subject::Node(_) => &['e', 's', 'M', 'c'],
        Subject::Failure { .. } => &['e', 'c', 'l'],
        Subject::Nothing | Subject::Attention => &[],
    }
}

fn describe(command: &Command, preview: &Changed) -> String {
    let effects = preview.effects.as_deref().unwrap_or_default();
    paragraphs(&preview.changes, effects, &preview.warnings) + command.note()
}

fn help() -> Overlay {
    let actions = ACTIONS.iter().map(|(key, _, about)| (key.to_string(), *about));
    let others = OTHERS.iter().map(|(keys, about)| ((*keys).to_owned(), *about));
    let line = |(keys, about)| format!("{keys:<33} {about}\n");
    let text: String = actions.chain(others).map(line).collect();
    let text =
        format!("{text}\nNothing is changed until you have reviewed the effects and pressed 'y'.");
    Overlay::Text { title: "Keys".to_owned(), text, scroll: 0, command: None }
}

/// Details of a node.
fn node_text(status: &Status, name: &str) -> String {
    fn add(resources: &[Resource], node: &str, found: &mut Vec<String>) {
        for resource in resources {
            if resource.members.is_empty() && resource.nodes.iter().any(|active| active == node) {
                found.push(format!("  {} ({})\n", resource.id, resource.state));
            }
            add(&resource.members, node, found);
        }
    }
    let own = |line: &Line| line.about == Subject::Node(name.to_owned());
    let mut text: String = lines(status)
        .iter()
        .filter(|line| own(line))
        .map(|line| format!("{}\n", line.text.trim_start()))
        .collect();
    let mut active = Vec::new();
    add(&status.resources, name, &mut active);
    text += match active.is_empty() {
        true => "\nNo resources are active there.\n",
        false => "\nActive there:\n",
    };
    text.extend(active);
    for problem in status.health.problems.iter().filter(|problem| problem.is_on(name)) {
        text += &format!("\n{problem}\n");
    }
    text
}

/// Word-wraps a line to `width`, indenting continuation rows.
pub(super) fn wrapped(line: &str, width: usize) -> Vec<String> {
    let width = width.max(1);
    let mut rest: Vec<char> = line.chars().collect();
    let indent = rest.iter().take_while(|c| **c == ' ').count() + 2;
    let indent = vec![' '; indent.min(width / 2)];
    let mut rows = Vec::new();
    while rest.len() > width {
        let begin = rest.iter().take_while(|c| **c == ' ').count();
        // Without a space, split the word.
        let end = (begin + 1..=width).rev().find(|at| rest[*at] == ' ').unwrap_or(width);
        let row: String = rest[..end].iter().collect();
        rows.push(row.trim_end().to_owned());
        let next = rest[end..].iter().skip_while(|c| **c == ' ');
        rest = indent.iter().chain(next).copied().collect();
    }
    if rows.is_empty() || rest.len() > indent.len() {
        rows.push(rest.into_iter().collect());
    }
    rows
}
