//! Turns facts into entries.

use std::mem;

use cib_xml::patch;
use cib_xml::{Doc, Node, Style};

use crate::{
    ACTIONS_MAX, Action, Change, Changed, Entry, Fact, Note, Outcome, PATCH_MAX, Transition,
    TransitionId,
};

/// Turns facts into entries. The recorder applies every change to its own copy of the configuration, so it
/// can compute reverse patchsets even if the cluster's configuration has changed since.
pub struct Recorder {
    /// `None` after facts were lost.
    cib: Option<Tracked>,
    current: Option<(TransitionId, Transition)>,
    /// Fencing and other operations that ended since the last transition, up to [`ACTIONS_MAX`]. They are
    /// recorded with the next one, which they trigger.
    between: Vec<Action>,
    /// The id of the last change.
    configuration: String,
}

/// The CIB without status, before and after the last change; a reverse patchset is their difference. Copying
/// a large CIB for every change would dominate the cost.
struct Tracked {
    before: Doc,
    after: Doc,
    /// Changes not yet applied to `before`.
    last: Option<Doc>,
}

impl Tracked {
    fn new(cib: &Doc) -> Tracked {
        let mut doc = cib.clone();
        clear_status(&mut doc);
        Tracked { before: doc.clone(), after: doc, last: None }
    }

    /// Applies a change. Returns false if the patch does not apply, which invalidates this copy.
    fn change(&mut self, patch: &Doc) -> bool {
        let behind = self.last.replace(patch.clone());
        behind.is_none_or(|last| apply(&mut self.before, &last)) && apply(&mut self.after, patch)
    }
}

fn apply(doc: &mut Doc, patch: &Doc) -> bool {
    let fits = patch::apply(doc, patch, false).is_ok();
    clear_status(doc);
    fits
}

impl Recorder {
    /// Creates a recorder for a node that starts with this CIB.
    pub fn new(cib: &Doc) -> Recorder {
        let configuration = configuration_id(cib.root());
        Recorder { cib: Some(Tracked::new(cib)), current: None, between: Vec::new(), configuration }
    }

    /// Takes one fact at a wall-clock time in milliseconds; returns the entries completed by it.
    pub fn record(&mut self, at_ms: u64, fact: Fact) -> Vec<Entry> {
        match fact {
            Fact::Changed(changed) => {
                self.change(at_ms, changed).map(Entry::Change).into_iter().collect()
            }
            Fact::Configuration(doc) => {
                self.cib.get_or_insert_with(|| Tracked::new(&doc));
                Vec::new()
            }
            Fact::Note { dc, note } => self.note(at_ms, dc, note),
            Fact::Result { key, action } => {
                self.result(&key, action);
                Vec::new()
            }
            Fact::Fenced(action) => {
                self.add(action);
                Vec::new()
            }
            Fact::Absence(absence) => vec![Entry::Absence(absence)],
            Fact::Requested(request) => vec![Entry::Request(request)],
            Fact::Incident(_) => Vec::new(),
            Fact::Lost(lost) => {
                // Recording of changes resumes with the next complete configuration.
                self.cib = None;
                vec![Entry::Gap { at_ms, lost }]
            }
        }
    }

    fn change(&mut self, at_ms: u64, changed: Changed) -> Option<Change> {
        let Changed { from, to, patch, node, asked } = changed;
        let mut forward = (*patch).clone();
        patch::ignore(&mut forward, "/cib/status");
        let mut schema = None;
        let mut reverse = None;
        if let Some(mut cib) = self.cib.take()
            && cib.change(&forward)
        {
            let name = |doc: &Doc| doc.root().attr("validate-with").unwrap_or("").to_owned();
            let names = (name(&cib.before), name(&cib.after));
            schema = Some(names).filter(|(old, new)| old != new);
            reverse = patch::make_reverse(&cib.before, &cib.after, &forward);
            self.cib = Some(cib);
        }
        let asked = asked.unwrap_or_else(|| crate::Asked {
            operation: "taken over".to_owned(),
            ..crate::Asked::default()
        });
        // Changes of the root's attributes only record author and time.
        let text = |mut doc: Doc| {
            let root = doc.root().children_named("change");
            let own: Vec<_> = root.filter(is_of_root).map(|c| c.id()).collect();
            own.into_iter().for_each(|id| doc.detach(id));
            Some(doc.root().to_xml(Style::Compact)).filter(|xml| xml.len() <= PATCH_MAX)
        };
        let patch = text(forward);
        let id = to.rsplit_once('.').map_or(to.as_str(), |(config, _)| config).to_owned();
        self.configuration.clone_from(&id);
        Some(Change {
            id,
            at_ms,
            from,
            to,
            user: asked.user,
            client: asked.client,
            command: asked.command,
            operation: asked.operation,
            node,
            schema,
            reverse: reverse.and_then(text).filter(|_| patch.is_some()),
            patch,
        })
    }

    fn note(&mut self, at_ms: u64, dc: String, note: Note) -> Vec<Entry> {
        match note {
            Note::Begun { id, reason, planned, input } => {
                let lost = self.end(at_ms, Outcome::Lost, None, 0);
                let transition = Transition {
                    id: id.to_string(),
                    at_ms,
                    ended_ms: at_ms,
                    dc,
                    reason,
                    configuration: self.configuration.clone(),
                    input,
                    outcome: Outcome::Lost,
                    why: None,
                    planned,
                    left: 0,
                    actions: mem::take(&mut self.between),
                    further: 0,
                };
                self.current = Some((id, transition));
                lost
            }
            Note::Ended { id, outcome, why, left } => {
                if self.current.as_ref().is_some_and(|(current, _)| *current == id) {
                    self.end(at_ms, outcome, why, left)
                } else {
                    Vec::new()
                }
            }
        }
    }

    fn end(&mut self, at_ms: u64, outcome: Outcome, why: Option<String>, left: u32) -> Vec<Entry> {
        let Some((_, mut transition)) = self.current.take() else { return Vec::new() };
        transition.ended_ms = at_ms;
        (transition.outcome, transition.why, transition.left) = (outcome, why, left);
        vec![Entry::Transition(transition)]
    }

    /// Results of earlier transitions count for the current one, which may be waiting for them.
    fn result(&mut self, key: &str, mut action: Action) {
        let asked_by = TransitionId::of_key(key);
        if let (Some((_, expected)), Some(code)) = (&asked_by, action.code) {
            action.good &= code == *expected;
        }
        let current = self.current.as_ref().map(|(id, _)| id);
        action.earlier = asked_by.is_none_or(|(id, _)| current != Some(&id));
        // A successful recurring monitor triggers no transition.
        if current.is_some() || action.interval_ms == 0 || !action.good {
            self.add(action);
        }
    }

    fn add(&mut self, action: Action) {
        match &mut self.current {
            Some((_, transition)) if transition.actions.len() < ACTIONS_MAX => {
                transition.actions.push(action)
            }
            Some((_, transition)) => transition.further += 1,
            None if self.between.len() < ACTIONS_MAX => self.between.push(action),
            None => {}
        }
    }
}

fn is_of_root(change: &Node<'_>) -> bool {
    change.attr("path") == Some("/cib") && change.attr("operation") == Some("modify")
}

fn configuration_id(root: Node<'_>) -> String {
    let part = |name| root.attr(name).unwrap_or("0");
    format!("{}.{}", part("admin_epoch"), part("epoch"))
}

/// Patchsets of the configuration count positions among the root's children, so the section stays.
fn clear_status(doc: &mut Doc) {
    let status = doc.root().child("status").into_iter().flat_map(|s| s.all_children());
    let inside: Vec<_> = status.map(|node| node.id()).collect();
    inside.into_iter().for_each(|id| doc.detach(id));
    doc.compact();
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cib_xml::patch::Positions;

    use super::*;
    use crate::Asked;

    const CIB: &str = "<cib admin_epoch=\"0\" epoch=\"3\" num_updates=\"7\" \
        validate-with=\"pacemaker-4.0\"><configuration><crm_config/><nodes/><resources>\
        <primitive id=\"a\" class=\"ocf\" provider=\"x\" type=\"y\"/></resources><constraints/>\
        </configuration><status><node_state id=\"1\"/></status></cib>";

    fn changed(old: &Doc, new: &Doc) -> Fact {
        let patch = patch::make(old, new, Positions::Count).unwrap();
        Fact::Changed(Changed {
            from: "0.3.7".into(),
            to: "0.4.0".into(),
            patch: Arc::new(patch),
            node: "n1".into(),
            asked: Some(Asked { user: "root".into(), ..Asked::default() }),
        })
    }

    fn doc(from: &str, to: &str) -> Doc {
        Doc::parse(&CIB.replace("epoch=\"3\"", "epoch=\"4\"").replace(from, to)).unwrap()
    }

    fn one_change(entries: Vec<Entry>) -> Change {
        match <[Entry; 1]>::try_from(entries) {
            Ok([Entry::Change(change)]) => change,
            other => panic!("no change: {other:?}"),
        }
    }

    #[test]
    fn change_has_a_reverse_patch() {
        let old = Doc::parse(CIB).unwrap();
        for (from, to) in [
            ("<crm_config/>", "<crm_config><cluster_property_set id=\"o\"/></crm_config>"),
            ("<primitive id=\"a\" class=\"ocf\" provider=\"x\" type=\"y\"/>", ""),
            ("type=\"y\"", "type=\"z\""),
        ] {
            let new = doc(from, to);
            let change = one_change(Recorder::new(&old).record(1, changed(&old, &new)));
            assert_eq!((change.id.as_str(), change.user.as_str()), ("0.4", "root"));
            let reverse = Doc::parse(&change.reverse.unwrap()).unwrap();
            let mut back = new.clone();
            patch::apply(&mut back, &reverse, false).unwrap();
            let configuration =
                |doc: &Doc| doc.root().child("configuration").unwrap().to_xml(Style::Compact);
            assert_eq!(configuration(&back), configuration(&old));
        }
    }

    #[test]
    fn consecutive_changes_each_have_a_reverse_patch() {
        let states = [Doc::parse(CIB).unwrap(), doc("\"y\"", "\"z\""), doc("<crm_config/>", "")];
        let mut recorder = Recorder::new(&states[0]);
        for pair in states.windows(2) {
            let change = one_change(recorder.record(1, changed(&pair[0], &pair[1])));
            let mut back = pair[1].clone();
            let reverse = Doc::parse(&change.reverse.unwrap()).unwrap();
            patch::apply(&mut back, &reverse, false).unwrap();
            let configuration =
                |doc: &Doc| doc.root().child("configuration").unwrap().to_xml(Style::Compact);
            assert_eq!(configuration(&back), configuration(&pair[0]));
        }
    }

    #[test]
    fn status_and_versions_are_not_recorded() {
        let old = Doc::parse(CIB).unwrap();
        let new = doc("<node_state id=\"1\"/>", "<node_state id=\"2\"/>");
        let change = one_change(Recorder::new(&old).record(1, changed(&old, &new)));
        assert!(!change.patch.unwrap().contains("<change"));
    }

    #[test]
    fn recording_resumes_after_a_gap_with_the_next_full_configuration() {
        let old = Doc::parse(CIB).unwrap();
        let new = doc("type=\"y\"", "type=\"z\"");
        let mut recorder = Recorder::new(&old);
        assert_eq!(recorder.record(1, Fact::Lost(2)), [Entry::Gap { at_ms: 1, lost: 2 }]);
        assert_eq!(one_change(recorder.record(2, changed(&old, &new))).reverse, None);
        assert!(recorder.record(3, Fact::Configuration(Arc::new(new.clone()))).is_empty());
        assert!(one_change(recorder.record(4, changed(&new, &old))).reverse.is_some());
    }

    #[test]
    fn transition_is_recorded_with_its_results_when_it_ends() {
        let mut recorder = Recorder::new(&Doc::parse(CIB).unwrap());
        let id = |number| TransitionId { number, dc: "abcdef".into() };
        let begun = |number| Fact::Note {
            dc: "n1".into(),
            note: Note::Begun { id: id(number), reason: "r".into(), planned: 1, input: None },
        };
        assert!(recorder.record(10, begun(1)).is_empty());
        let action = Action { code: Some(7), good: true, ..Action::default() };
        recorder.record(20, Fact::Result { key: "4:1:0:abcdef".into(), action });
        let ended = Note::Ended { id: id(1), outcome: Outcome::Stopped, why: None, left: 2 };
        let entries = recorder.record(30, Fact::Note { dc: "n1".into(), note: ended.clone() });
        let [Entry::Transition(transition)] = &entries[..] else { panic!("{entries:?}") };
        assert_eq!((transition.id.as_str(), transition.configuration.as_str()), ("1-abcd", "0.3"));
        assert_eq!((transition.at_ms, transition.ended_ms, transition.left), (10, 30, 2));
        assert!(!transition.actions[0].good);
        assert!(recorder.record(40, Fact::Note { dc: "n1".into(), note: ended }).is_empty());
        // The second transition's DC is lost, and a new DC starts a transition.
        recorder.record(50, begun(2));
        let entries = recorder.record(60, begun(3));
        assert!(matches!(&entries[..], [Entry::Transition(t)] if t.outcome == Outcome::Lost));
    }

    #[test]
    fn an_action_that_ends_between_two_transitions_is_recorded_with_the_next_one() {
        let mut recorder = Recorder::new(&Doc::parse(CIB).unwrap());
        let fence = |node: &str| Fact::Fenced(Action { node: node.into(), ..Action::default() });
        let id = |number| TransitionId { number, dc: "abcdef".into() };
        let mut nodes_of = |number, fences: [Fact; 2]| -> Vec<String> {
            let [before, meanwhile] = fences;
            let begun = Note::Begun { id: id(number), reason: "r".into(), planned: 0, input: None };
            let ended =
                Note::Ended { id: id(number), outcome: Outcome::Complete, why: None, left: 0 };
            let note = |note| Fact::Note { dc: "n1".into(), note };
            for fact in [before, note(begun), meanwhile] {
                assert!(recorder.record(10, fact).is_empty());
            }
            match &recorder.record(20, note(ended))[..] {
                [Entry::Transition(t)] => t.actions.iter().map(|a| a.node.clone()).collect(),
                other => panic!("no transition: {other:?}"),
            }
        };
        assert_eq!(nodes_of(1, [fence("n2"), fence("n3")]), ["n2", "n3"]);
        assert_eq!(nodes_of(2, [fence("n4"), fence("n5")]), ["n4", "n5"]);
        let action = Action { node: "n6".into(), code: Some(0), good: true, ..Action::default() };
        let start = Fact::Result { key: "4:2:0:abcdef".into(), action };
        assert_eq!(nodes_of(3, [start, fence("n7")]), ["n6", "n7"]);
    }

    #[test]
    fn entries_round_trip() {
        let old = Doc::parse(CIB).unwrap();
        let new = doc("type=\"y\"", "type=\"z\"");
        for entry in Recorder::new(&old).record(1, changed(&old, &new)) {
            let text = serde_json::to_string(&entry).unwrap();
            assert!(!text.contains('\n'));
            assert_eq!(serde_json::from_str::<Entry>(&text).unwrap(), entry);
        }
    }
}
