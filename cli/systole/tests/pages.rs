//! Follows the manual's pages that show a configuration both as commands and as XML, on CIB files.
//!
//! The `xml` blocks after a `sh` block must give the same configuration as its commands. A `text`
//! block after it is an excerpt of their output.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;

use crate::tools::{run, tools};

/// The file that the commands change, and the one to which the XML is applied.
const BY_COMMANDS: &str = "commands.xml";
const BY_XML: &str = "applied.xml";

/// An idle cluster of three nodes. Its nodes have the promotion scores that `db` would set.
fn empty_cluster() -> String {
    let mut nodes = String::new();
    let mut states = String::new();
    for (id, name) in [(1, "alpha"), (2, "beta"), (3, "gamma")] {
        nodes += &format!("<node id='{id}' uname='{name}'/>");
        states += &format!(
            "<node_state id='{id}' uname='{name}' in_ccm='true' crmd='online' join='member'
                         expected='member'>
               <transient_attributes id='{id}'><instance_attributes id='status-{id}'>
                 <nvpair id='score-{id}' name='master-db' value='5'/>
               </instance_attributes></transient_attributes>
             </node_state>"
        );
    }
    format!(
        "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0'
              have-quorum='1' dc-uuid='1'>
           <configuration>
             <crm_config><cluster_property_set id='cib-bootstrap-options'>
               <nvpair id='no-fencing' name='stonith-enabled' value='false'/>
             </cluster_property_set></crm_config>
             <nodes>{nodes}</nodes><resources/><constraints/>
           </configuration>
           <status>{states}</status>
         </cib>"
    )
}

/// A block of commands, with the blocks that follow it.
#[derive(Default)]
struct Step {
    commands: String,
    elements: Vec<String>,
    output: String,
}

fn steps(page: &str) -> Vec<Step> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../manual/src").join(page);
    let text = fs::read_to_string(path).unwrap();

    let mut steps = Vec::new();
    for block in text.split("```").skip(1).step_by(2) {
        let (language, content) = block.split_once('\n').unwrap();
        let content = content.to_owned();
        match language {
            "sh" => steps.push(Step { commands: content, ..Step::default() }),
            "xml" => steps.last_mut().unwrap().elements.push(content),
            "text" => steps.last_mut().unwrap().output = content,
            _ => panic!("{page} has a block in '{language}', which is not checked"),
        }
    }
    steps
}

struct Files {
    directory: tempfile::TempDir,
    tools: tempfile::TempDir,
}

impl Files {
    fn new() -> Files {
        let directory = tempfile::tempdir().unwrap();
        for file in [BY_COMMANDS, BY_XML] {
            fs::write(directory.path().join(file), empty_cluster()).unwrap();
        }
        Files { directory, tools: tools() }
    }

    /// The output of commands on a file, with the exit status of the first one that fails.
    fn run(&self, file: &str, commands: &str) -> String {
        let script = format!("set -e; export CIB_file={file}\n{commands}");
        run(&script, self.directory.path(), self.tools.path())
    }

    /// Runs commands that must succeed without a warning.
    fn must(&self, file: &str, commands: &str) -> String {
        let output = self.run(file, &format!("{commands}\necho done"));
        assert!(output.ends_with("done\n"), "{commands}\n{output}");
        assert!(!output.to_lowercase().contains("warning"), "{commands}\n{output}");
        output
    }

    /// Takes a step in both forms, and lets the simulated cluster carry out its plan.
    fn follow(&self, step: &Step) {
        let output = self.must(BY_COMMANDS, &step.commands);
        for line in step.output.lines() {
            assert!(output.lines().any(|printed| printed == line), "'{line}' is not in:\n{output}");
        }

        if step.elements.is_empty() {
            self.must(BY_XML, &step.commands);
        }
        if !step.elements.is_empty() {
            fs::write(self.directory.path().join("elements.xml"), step.elements.concat()).unwrap();
            self.must(BY_XML, "systole import --yes elements.xml");
        }

        // The text form leaves out the ids of operations and name-value pairs, which may differ.
        let look = "systole config show; systole explain";
        assert_eq!(self.must(BY_COMMANDS, look), self.must(BY_XML, look), "{}", step.commands);

        for file in [BY_COMMANDS, BY_XML] {
            let simulate = format!("crm_simulate --xml-file {file} --simulate --save-output next");
            self.must(file, &format!("{simulate}; mv next {file}"));
        }
    }
}

#[test]
fn commands_and_xml_give_the_same_resources_and_constraints() {
    let steps = steps("resources-and-constraints.md");
    let (deletion, setup) = steps.split_last().unwrap();
    let files = Files::new();

    for step in setup {
        files.follow(step);
    }
    // The page is not about fencing, which its cluster lacks.
    let verify = "systole verify 2>&1 | grep -v 'fencing is disabled'; systole health";
    let problems = files.must(BY_XML, verify);
    assert!(problems.starts_with("The configuration is valid.\nOK"), "{problems}");

    files.follow(deletion);
    let left = files.must(BY_XML, "systole config show");
    assert!(!left.contains("primitive") && !left.contains("location"), "{left}");
}

#[test]
fn the_complete_xml_file_is_imported_once() {
    let [step] = &steps("xml.md")[..] else { panic!("the page has one example") };
    let files = Files::new();
    fs::write(files.directory.path().join("site.xml"), &step.elements[0]).unwrap();

    let output = files.must(BY_XML, &step.commands);
    assert!(output.ends_with(&format!("{}done\n", step.output)), "{output}");
    assert_eq!(files.must(BY_XML, &step.commands), "Already up to date.\ndone\n");
}

#[test]
fn the_roles_of_the_manual_permit_what_it_says() {
    let files = Files::new();
    for file in [BY_COMMANDS, BY_XML] {
        files
            .must(file, "for id in web db; do systole resource create $id ocf:systole:dummy; done");
    }
    for step in steps("access-control.md") {
        files.follow(&step);
    }

    for (user, words, is_permitted) in [
        ("carol", "enable web", true),
        ("carol", "disable db", false),
        ("bob", "list", true),
        ("bob", "disable web", false),
        ("ann", "disable db", true),
        ("stranger", "list", false),
    ] {
        let command = format!("CIB_user={user} systole resource {words}");
        if is_permitted {
            files.must(BY_XML, &command);
        } else {
            let output = files.run(BY_XML, &command);
            assert!(output.contains("Permission denied"), "{command}\n{output}");
        }
    }
}
