//! Support for the tests of the importers.

use cib_xml::{Doc, Style};
use crm_api::Info;

use super::state::ImportState;

/// Two nodes, a group with two members, a standalone resource, a constraint, a fencing level and defaults.
pub(super) const CLUSTER: &str = r#"<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration>
<crm_config/><nodes><node id="1" uname="alpha"/><node id="2" uname="beta"/></nodes><resources>
<group id="shop"><primitive id="files" class="ocf" provider="x" type="y"/>
<primitive id="db" class="ocf" provider="x" type="y"><instance_attributes id="web-instance_attributes">
<nvpair id="db-password" name="password" value="geheim"/></instance_attributes></primitive></group>
<primitive id="solo" class="ocf" provider="x" type="y"/></resources>
<constraints><rsc_location id="home" rsc="solo" node="alpha" score="5"/></constraints>
<fencing-topology><fencing-level id="first" target="beta" index="1" devices="solo"/></fencing-topology>
<rsc_defaults><meta_attributes id="own"><nvpair id="own-s" name="resource-stickiness" value="1"/></meta_attributes>
</rsc_defaults></configuration><status/></cib>"#;

pub(super) type Read = fn(&mut ImportState, &str) -> anyhow::Result<()>;

/// The result of an import, which is a valid CIB if it was made in a cluster.
pub(super) struct Imported {
    pub(super) xml: String,
    pub(super) notes: Vec<String>,
    doc: Doc,
}

impl Imported {
    pub(super) fn alone(read: Read, text: &str) -> Imported {
        Imported::new(ImportState::without_cluster(), None, read, text)
    }

    /// Imports into [`CLUSTER`].
    #[track_caller]
    pub(super) fn in_cluster(read: Read, text: &str) -> Imported {
        Imported::onto(&Doc::parse(CLUSTER).unwrap(), read, text)
    }

    /// Imports into the result of this import.
    #[track_caller]
    pub(super) fn then(&self, read: Read, text: &str) -> Imported {
        Imported::onto(&self.doc, read, text)
    }

    #[track_caller]
    pub(super) fn onto(cib: &Doc, read: Read, text: &str) -> Imported {
        let imported =
            Imported::new(ImportState::in_cluster(cib, Info::default()), Some(cib), read, text);
        assert_eq!(admin_ops::writing::preview::schema_problems(&imported.doc), [""; 0], "{text}");
        imported
    }

    fn new(mut found: ImportState, before: Option<&Doc>, read: Read, text: &str) -> Imported {
        read(&mut found, text).unwrap();
        let doc = found.finish(before).unwrap();
        Imported { xml: doc.root().to_xml(Style::Compact), notes: found.notes, doc }
    }

    #[track_caller]
    pub(super) fn has(&self, parts: &[&str]) -> &Imported {
        for part in parts {
            let part = part.replace('\'', "\"");
            assert!(self.xml.contains(&part), "no {part} in {}\n{:#?}", self.xml, self.notes);
        }
        self
    }

    #[track_caller]
    pub(super) fn lacks(&self, parts: &[&str]) -> &Imported {
        parts.iter().for_each(|part| assert!(!self.xml.contains(part), "{part} in {}", self.xml));
        self
    }

    /// Asserts exactly these warnings, each given as line number and substring, in any order.
    #[track_caller]
    pub(super) fn warns(&self, expected: &[(usize, &str)]) -> &Imported {
        let is_given = |(line, text): &(usize, &str)| {
            let start = format!("line {line}: ");
            self.notes.iter().any(|note| note.starts_with(&start) && note.contains(text))
        };
        let is_right = self.notes.len() == expected.len() && expected.iter().all(is_given);
        assert!(is_right, "{:#?}", self.notes);
        self
    }

    /// Ids of the direct children of `id`, or of the top-level resources.
    #[track_caller]
    pub(super) fn members(&self, id: Option<&str>) -> Vec<&str> {
        let all = admin_ops::configure::resource::resources(&self.doc).unwrap();
        let outer = id.map_or(all, |id| all.find_id(id).unwrap());
        super::state::members(outer).iter().filter_map(|id| self.doc.node(*id).attr("id")).collect()
    }
}

/// Inserts an unknown word at every position of every line of `script`, which imports without warnings. Each must be in
/// the result, or cause a warning about its line. The first `skip` words of a line stay together.
#[track_caller]
pub(super) fn no_word_is_dropped(read: Read, script: &str, skip: usize) {
    Imported::in_cluster(read, script).warns(&[]);
    let lines: Vec<&str> = script.lines().collect();
    for (at, line) in lines.iter().enumerate() {
        let words: Vec<&str> = line.split(' ').collect();
        for position in tests_effort::sample(skip..=words.len()) {
            for extra in ["zzz", "zzz=1", "id=zzz", "--zzz"] {
                let changed = [&words[..position], &[extra], &words[position..]].concat().join(" ");
                let text = [&lines[..at], &[changed.as_str()]].concat().join("\n");
                let imported = Imported::in_cluster(read, &text);
                let is_reported = imported
                    .notes
                    .iter()
                    .any(|note| note.starts_with(&format!("line {}:", at + 1)));
                assert!(is_reported || imported.xml.contains("zzz"), "dropped silently: {changed}");
            }
        }
    }
}
