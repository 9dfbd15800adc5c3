//! Keeps the documentation true: its commands are correct, and its links lead somewhere.

use std::fs;
use std::path::{Path, PathBuf};

use admin_base::agents::Agent;
use admin_base::rules::{Agents, Review};
use admin_ops::configure::{property, resource};
use admin_ops::writing::safe_values;
use cib_xml::{Doc, Style};
use clap::ArgMatches;
use clap::error::ErrorKind;
use cli_tools::{TABLE, args};

use crate::command;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The directories of the manual and of the developers' book.
const BOOKS: [&str; 2] = ["manual/src", "manual/src/developers"];

fn pages_of(book: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join(book)).unwrap().map(|e| e.unwrap().path());
    entries.filter(|path| path.extension().is_some_and(|end| end == "md")).collect()
}

fn pages_of_books() -> Vec<PathBuf> {
    BOOKS.into_iter().flat_map(pages_of).collect()
}

/// The pages that describe the present product.
fn pages() -> Vec<PathBuf> {
    let others = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md"];
    others.iter().map(|name| root().join(name)).chain(pages_of_books()).collect()
}

/// The parts of a page that can be wrong.
#[derive(Default)]
struct Page {
    /// Blocks of code; some are empty.
    blocks: Vec<String>,
    /// Code within sentences.
    spans: Vec<String>,
    links: Vec<String>,
    /// Headings, as links name them.
    headings: Vec<String>,
}

fn read(path: &Path) -> Page {
    let text = fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    // Some pages of the manual consist of a file that is elsewhere in the repository.
    if let Some(other) = text.trim().strip_prefix("{{#include ") {
        return read(&path.with_file_name(other.trim_end_matches('}')));
    }
    let mut page = Page { blocks: vec![String::new()], ..Page::default() };
    let (mut prose, mut fenced, mut after_blank) = (String::new(), false, true);
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
            page.blocks.push(String::new());
        } else if fenced || after_blank && line.starts_with("    ") {
            page.blocks.last_mut().unwrap().extend([line, "\n"]);
        } else if line.trim().is_empty() {
            after_blank = true;
            page.blocks.push(String::new());
        } else {
            after_blank = false;
            prose.extend([line.trim(), " "]);
            page.headings.extend(line.strip_prefix('#').map(anchor));
        }
    }
    for (at, part) in prose.split('`').enumerate() {
        if at % 2 == 1 {
            page.spans.push(part.to_owned());
            continue;
        }
        let links = part.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        page.links.extend(links.filter(|link| !link.contains("://")).map(str::to_owned));
    }
    page
}

/// What a link to a heading has after `#`.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// The commands of a shell script, each as its words.
fn commands(text: &str) -> Vec<Vec<String>> {
    common_text::words::script(text, common_text::words::Dialect::Shell).commands
}

/// Agents of other packages, as far as they are installed. Those that are built in cannot be asked:
/// they are in the binary, and not in this test.
struct Foreign;

impl Agents for Foreign {
    fn metadata(&self, agent: &Agent) -> Option<String> {
        let file = match &agent.provider {
            Some(provider) => format!("/usr/lib/ocf/resource.d/{provider}/{}", agent.name),
            None => format!("/usr/sbin/{}", agent.name),
        };
        let text = Path::new(&file).exists().then(|| agent.metadata().unwrap_or_default());
        Some(text.unwrap_or_default())
    }

    fn validate(&self, _: &Agent, _: &[(String, String)]) -> Result<(), String> {
        Ok(())
    }

    fn similar(&self, _: &Agent) -> Option<String> {
        None
    }
}

/// Why a cluster would refuse what this command configures.
fn refusals(command: &ArgMatches) -> anyhow::Result<Vec<String>> {
    let Some((noun, command)) = command.subcommand() else { return Ok(Vec::new()) };
    let Some((verb, command)) = command.subcommand() else { return Ok(Vec::new()) };
    let one = |name| command.get_one::<String>(name).map_or("", String::as_str);
    let many =
        |name| command.get_many(name).into_iter().flatten().cloned().collect::<Vec<String>>();
    let class = match (noun, verb) {
        ("resource", "create") => "",
        ("stonith", "create") => "stonith:",
        ("property", "set") => return property::check(&many("pairs")).map(|()| Vec::new()),
        _ => return Ok(Vec::new()),
    };
    let agent = format!("{class}{}", one("agent"));
    let primitive = resource::primitive(one("id"), &agent, &many("words"), false)?;
    let cib = |resources: &str| {
        let (begin, end) =
            ("<cib><configuration><resources>", "</resources></configuration></cib>");
        Doc::parse(&format!("{begin}{resources}{end}"))
    };
    let before = cib("")?;
    let mut after = cib(&primitive.root().to_xml(Style::Compact))?;
    safe_values::add(&before, &mut after)?;
    let review = Review::of(&before, &after, &Foreign);
    Ok(review.refusals.iter().map(ToString::to_string).collect())
}

/// What is wrong with a command, if it is one of Systole. In a sentence, its arguments may be missing.
fn problem(words: &[String], in_sentence: bool) -> Option<String> {
    let is_setting = |word: &&String| word.starts_with(char::is_uppercase) && word.contains('=');
    let words = &words[words.iter().take_while(is_setting).count()..];
    let (program, rest) = words.split_first()?;
    if let Some(tool) = TABLE.iter().find(|tool| tool.name == program) {
        let problem = args::parse(tool.options, rest).err();
        return problem.filter(|text| !in_sentence || !text.starts_with("Missing argument"));
    }
    if program != "systole" {
        return None;
    }
    let missing = [
        ErrorKind::MissingRequiredArgument,
        ErrorKind::MissingSubcommand,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
    ];
    match command().try_get_matches_from(words) {
        Ok(_) if in_sentence => None,
        Ok(command) => match refusals(&command) {
            Ok(found) => (!found.is_empty()).then(|| found.join("; ")),
            Err(error) => Some(format!("{error:#}")),
        },
        Err(error) if !error.use_stderr() => None, // it asks for help
        Err(error) if in_sentence && missing.contains(&error.kind()) => None,
        Err(error) => Some(error.to_string()),
    }
}

#[test]
fn the_commands_in_the_documentation_are_correct() {
    let mut found = Vec::new();
    for path in pages() {
        let page = read(&path);
        let blocks = page.blocks.iter().map(|text| (text, false));
        for (text, in_sentence) in blocks.chain(page.spans.iter().map(|text| (text, true))) {
            for words in commands(text) {
                let problem = problem(&words, in_sentence);
                let name = path.file_name().unwrap().display();
                found.extend(problem.map(|why| format!("{name}: {}\n  {why}", words.join(" "))));
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

/// Why a link on this page leads nowhere.
fn broken(page: &Path, link: &str) -> Option<&'static str> {
    let (file, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    let Ok(target) = target.canonicalize() else {
        return Some("there is no such file");
    };

    // Only what is below the manual's directory is published with the books.
    let manual = root().join(BOOKS[0]);
    if page.starts_with(&manual) && !target.starts_with(manual.canonicalize().unwrap()) {
        return Some("the file is in neither book");
    }
    if !heading.is_empty() && !read(&target).headings.iter().any(|known| known == heading) {
        return Some("there is no such heading");
    }
    None
}

#[test]
fn the_links_in_the_documentation_lead_to_pages_and_headings() {
    let others = [
        "CHANGELOG.md",
        "tests/conformance/README.md",
        "tests/oracle/README.md",
        "tests/surface/README.md",
    ];
    let mut found = Vec::new();
    for page in pages().into_iter().chain(others.map(|name| root().join(name))) {
        for link in read(&page).links {
            if let Some(why) = broken(&page, &link) {
                found.push(format!("{}: {link}: {why}", page.display()));
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn each_book_has_all_of_its_pages_in_its_contents() {
    for book in BOOKS {
        let contents = root().join(book).join("SUMMARY.md");
        let listed = read(&contents).links;
        for page in pages_of(book).iter().filter(|page| **page != contents) {
            let name = page.file_name().unwrap().to_string_lossy();
            assert!(listed.iter().any(|link| *link == name), "{name} is not in {book}/SUMMARY.md");
        }
    }
}

#[test]
fn wrong_commands_are_found() {
    let problem = |text: &str, in_sentence| problem(&commands(text)[0], in_sentence);
    for wrong in [
        "systole resource craete vip ocf:systole:vip ip=10.0.0.1",
        "systole stonith confirm",
        "systole resource create vip ocf:systole:vip 'ip=10.0.0.1' meta target_role=Stopped",
        "systole property set no-quorum-polcy=freeze",
        "CIB_file=a.xml cibadmin --qeury",
    ] {
        assert!(problem(wrong, false).is_some(), "{wrong}");
    }
    assert_eq!(problem("systole stonith confirm", true), None);
    assert_eq!(problem("systole status --watch # until Ctrl-C", false), None);
    assert!(problem("systole statsu", true).is_some());
}

#[test]
fn the_manual_has_all_exit_statuses() {
    let text = fs::read_to_string(root().join("manual/src/commands.md")).unwrap();
    for (status, meaning) in crate::outcome::STATUSES {
        let row = format!("| {status} | {meaning} |");
        assert!(text.lines().any(|line| line == row), "{row}");
    }
}
