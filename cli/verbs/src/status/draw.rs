//! Draws the screen: a title, the list or an overlay, and a row of key hints.

use ratatui::Frame;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Line;
use ratatui::widgets::Paragraph;

use super::lines::Subject;
use super::screen::{ACTIONS, Overlay, Screen, keys, wrapped};

type Rows = Vec<Line<'static>>;

pub(super) fn draw(screen: &Screen, frame: &mut Frame<'_>) {
    let (title, body) = match &screen.over {
        Overlay::Nothing | Overlay::Filter => list(screen),
        Overlay::Text { title, text, scroll, .. } => {
            let rows = text.lines().flat_map(|line| wrapped(line, screen.width()));
            let rows = rows.skip(*scroll).map(|row| Line::raw(format!(" {row}")));
            (bold(title.clone()), rows.collect())
        }
        Overlay::Choice { title, commands, selected } => {
            let rows = commands.iter().enumerate().map(|(at, command)| {
                entry(screen, &command.to_string(), at == *selected, Style::new())
            });
            (bold(title.clone()), window(rows.collect(), screen.height(), *selected))
        }
    };
    let mut rows = vec![title];
    rows.extend(screen.warning().into_iter().map(|row| Line::styled(row, alarm(screen))));
    rows.extend(body.into_iter().take(screen.height()));
    rows.resize(usize::from(screen.size.height).saturating_sub(1), Line::default());
    rows.push(bold(last_row(screen)));
    frame.render_widget(Paragraph::new(rows), frame.area());
}

fn bold(text: String) -> Line<'static> {
    Line::styled(text, Modifier::BOLD)
}

fn alarm(screen: &Screen) -> Style {
    match screen.is_coloured {
        true => Style::new().fg(Color::Red),
        false => Style::new().add_modifier(Modifier::BOLD),
    }
}

/// A row that can be selected.
fn entry(screen: &Screen, text: &str, is_selected: bool, style: Style) -> Line<'static> {
    let width = screen.width();
    match is_selected {
        true => Line::styled(format!(">{text:<width$}"), style.add_modifier(Modifier::REVERSED)),
        false => Line::styled(format!(" {text}"), style),
    }
}

/// The visible rows around the row at index `around`.
fn window(rows: Rows, height: usize, around: usize) -> Rows {
    let top = around.saturating_sub(height / 2).min(rows.len().saturating_sub(height));
    rows.into_iter().skip(top).collect()
}

fn list(screen: &Screen) -> (Line<'static>, Rows) {
    let Some((first, lines)) = screen.lines() else {
        let text = if screen.lost.is_some() { "" } else { " Querying the cluster" };
        return (bold("Cluster".to_owned()), vec![Line::raw(text)]);
    };
    let filter = match screen.filter.is_empty() {
        true => String::new(),
        false => format!(" (only lines with '{}')", screen.filter),
    };
    let headline =
        if screen.lost.is_some() { "The state of the cluster is unknown" } else { &first.text };
    let title = bold(format!("{headline}{filter}"));
    let title = if first.is_alarm || screen.lost.is_some() {
        title.patch_style(alarm(screen))
    } else {
        title
    };
    let (mut rows, mut index, mut around) = (Vec::new(), 0, 0);
    for line in lines {
        let is_title = line.about == Subject::Nothing;
        let is_selected = !is_title && index == screen.selected;
        index += usize::from(!is_title);
        if is_selected {
            around = rows.len();
        }
        let style = match (line.is_alarm, is_title) {
            (true, _) => alarm(screen),
            (_, true) => Style::new().add_modifier(Modifier::BOLD),
            _ => Style::new(),
        };
        let texts = wrapped(&line.text, screen.width());
        rows.extend(texts.iter().map(|text| entry(screen, text, is_selected, style)));
    }
    (title, window(rows, screen.height(), around))
}

/// The latest message, or else the key hints.
fn last_row(screen: &Screen) -> String {
    match (&screen.over, &screen.in_flight) {
        (Overlay::Filter, _) => format!("/{}_", screen.filter),
        _ if !screen.message.is_empty() => screen.message.clone(),
        (Overlay::Text { command: Some(_), .. }, _) => "y apply  Esc cancel".to_owned(),
        (Overlay::Text { .. }, _) => "Up, Down scroll  Esc back".to_owned(),
        (Overlay::Choice { .. }, _) => "Enter show the effects  Esc back".to_owned(),
        (Overlay::Nothing, Some(in_flight)) => format!("{}: wait", in_flight.title()),
        (Overlay::Nothing, None) => {
            let subject = screen.subject();
            let actions = ACTIONS.iter().filter(|(key, ..)| keys(&subject).contains(key));
            let actions = actions.map(|(key, name, _)| format!("{key} {name}  "));
            actions.chain(["/ filter  ? keys  q quit".to_owned()]).collect()
        }
    }
}
