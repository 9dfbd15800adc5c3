//! Logs attribute changes and their origin. Only the writer logs, so each change appears once.

use crate::{Attribute, Attributes, Change, Dampening, Effect, Message, Update};

impl Attributes {
    /// Logs a change before it is applied.
    pub(crate) fn log(&mut self, sender: &str, change: &Message) {
        let Message::Update(updates) = change else { return };
        if !self.writer {
            return;
        }
        for update in updates.iter().filter(|update| !update.private) {
            let lines = match self.table.get(&update.name) {
                Some(attribute) if attribute.private => continue,
                Some(attribute) => lines(sender, update, attribute),
                None if update.change == Change::Keep => vec![format!(
                    "Processed update-delay request from client on {sender}: Error (Attribute {} \
                     does not exist)",
                    update.name
                )],
                None => {
                    let dampen_ms = match update.dampening {
                        Dampening::Keep => 0,
                        Dampening::Initial(ms) | Dampening::Set(ms) => ms,
                    };
                    let utilization = update.utilization;
                    let new = Attribute { dampen_ms, utilization, ..Attribute::default() };
                    lines(sender, update, &new)
                }
            };
            self.effects.extend(lines.into_iter().map(Effect::Log));
        }
    }
}

fn lines(sender: &str, update: &Update, attribute: &Attribute) -> Vec<String> {
    let Update { name, node, .. } = update;
    let mut lines = Vec::new();
    let mut dampen_ms = attribute.dampen_ms;
    if let Dampening::Set(ms) = update.dampening
        && ms != dampen_ms
    {
        dampen_ms = ms;
        lines.push(format!("Update attribute {name} delay to {ms}ms ({})", ms / 1000));
    }
    let old = attribute.values.get(node);
    if let Some(new) = update.change.result(old).filter(|new| new.as_ref() != old) {
        let text = |value: Option<&String>| value.map_or("(unset)", String::as_str).to_owned();
        let set = if attribute.utilization { "utilization" } else { "instance_attributes" };
        let delay = match dampen_ms {
            0 => "no".to_owned(),
            ms if ms % 1000 == 0 => format!("{}s", ms / 1000),
            ms => format!("{ms}ms"),
        };
        let (old, new) = (text(old), text(new.as_ref()));
        lines.push(format!(
            "Setting {name}[{node}] in {set}: {old} -> {new} | from {sender} with {delay} write delay"
        ));
    }
    lines
}
