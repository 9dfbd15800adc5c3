//! CIB backends for the tools.
//!
//! `CIB_shadow` selects a shadow CIB and takes precedence over `CIB_file`, which selects a file (or `-` for
//! standard input). If neither is set, tools use the live CIB (see [`crate::client`]).

use std::path::PathBuf;

use cib_store::{
    Applied, Context, ErrorKind, Operation, Requester, StoreError, Target, Version, apply,
};
use cib_xml::{Doc, Style};

use crate::log::{self, Level};

/// A CIB that can be read and changed.
pub trait Cib {
    /// Applies an operation.
    ///
    /// # Errors
    /// If the operation is rejected or the CIB is unreachable.
    fn apply(&mut self, op: &Operation, force: bool) -> Result<Applied, StoreError>;

    /// Applies these changes atomically, so that the cluster never acts on an intermediate state.
    ///
    /// # Errors
    /// If any change is rejected; then none is applied.
    fn apply_all(&mut self, steps: Vec<Operation>, force: bool) -> Result<(), StoreError>;

    /// Whether this is the CIB of a running cluster.
    fn is_live(&self) -> bool;

    /// The whole CIB, filtered by the user's permissions.
    ///
    /// # Errors
    /// If the CIB is unreachable, or the user may read none of it.
    fn read(&mut self) -> Result<Doc, StoreError> {
        let applied = self.apply(&Operation::query_all(), false)?;
        applied.output.ok_or(ErrorKind::NoSuchItem.into())
    }

    /// Merges an element into a section.
    ///
    /// # Errors
    /// If the operation is rejected or the CIB is unreachable.
    fn merge(&mut self, section: &str, xml: String) -> Result<(), StoreError> {
        self.apply(&merging(section, xml), false).map(|_| ())
    }

    /// Deletes the first matching element of a section.
    ///
    /// # Errors
    /// If the operation is rejected or the CIB is unreachable.
    fn delete(&mut self, section: &str, xml: String) -> Result<(), StoreError> {
        self.apply(&deleting(section, xml), false).map(|_| ())
    }
}

/// Combines these changes into one operation; `None` if there are none.
pub fn as_one(mut steps: Vec<Operation>) -> Option<Operation> {
    if steps.len() > 1 { Some(Operation::Transaction(steps)) } else { steps.pop() }
}

/// The operation that deletes the first element of a section that matches.
pub fn deleting(section: &str, xml: String) -> Operation {
    Operation::Delete { target: Target::Section(section.into()), xml: Some(xml) }
}

/// The operation that merges an element into a section.
pub fn merging(section: &str, xml: String) -> Operation {
    let target = Target::Section(section.into());
    Operation::Modify { target, xml, allow_create: true, score: true }
}

/// A CIB in a file.
pub struct FileCib {
    path: Option<PathBuf>,
    doc: Doc,
    who: Requester,
    /// Whether each step of a change increments the version, as in Pacemaker. True for a shadow CIB, whose
    /// versions no cluster sees; the file is still written only once.
    counts_steps: bool,
}

impl FileCib {
    /// Reads the file `path`, `-` for the standard input.
    ///
    /// # Errors
    /// If it cannot be read or is not XML.
    pub fn open(path: &str, who: Requester) -> Result<FileCib, StoreError> {
        let text = crate::input::read(path.as_ref());
        let text = text.map_err(|e| StoreError::new(ErrorKind::NoSuchItem, e.cause.to_string()))?;
        let mut doc =
            Doc::parse(&text).map_err(|e| StoreError::new(ErrorKind::NoSuchItem, e.to_string()))?;
        crate::input::complete(&mut doc);
        let path = (path != "-").then(|| PathBuf::from(path));
        let counts_steps = env("CIB_shadow").is_some_and(|name| path == Some(shadow_file(&name)));
        Ok(FileCib { path, doc, who, counts_steps })
    }

    /// Whether ACLs may hide a part of the file from its user.
    pub fn is_filtered(&self) -> bool {
        cib_store::acl::scope(&self.doc, &self.who) == cib_store::acl::Scope::Part
    }

    fn save(&self) -> Result<(), StoreError> {
        let Some(path) = &self.path else { return Ok(()) };
        write_file(path, &self.doc.root().to_xml(Style::Pretty))
            .map_err(|e| StoreError::new(ErrorKind::Corrupt, e.to_string()))
    }
}

impl FileCib {
    /// Logs the access control decisions for a change, if requested.
    fn log_decisions(&self, op: &Operation, cx: &Context<'_>) {
        let part = |creation| if creation { "pcmk__apply_creation_acl" } else { "pcmk__check_acl" };
        let wanted = |creation| log::wanted(part(creation), Level::Trace, 0);
        if op.is_query() || !(wanted(true) || wanted(false)) {
            return;
        }
        let mut after = self.doc.clone();
        let everything = Requester::default();
        if apply(&mut after, op, &Context { who: &everything, ..*cx }).is_err() {
            return;
        }
        // The version is not changed by the user, except when the whole CIB is replaced.
        let given = match op {
            Operation::Replace { target: Target::Whole, xml } => Doc::parse(xml).ok(),
            _ => None,
        };
        let given = given.as_ref().filter(|d| d.root().name() == "cib").unwrap_or(&self.doc);
        Version::of(given).write(&mut after);
        for decision in cib_store::acl::decisions(&self.doc, &after, &self.who) {
            log::write(part(decision.creation), "acl", Level::Trace, 0, &decision.text);
        }
    }
}

impl Cib for FileCib {
    fn apply(&mut self, op: &Operation, _force: bool) -> Result<Applied, StoreError> {
        let cx = Context { validate: true, ..Context::of(&self.who) };
        self.log_decisions(op, &cx);
        cib_store::fits_declared_schema(&self.doc, op, &self.who)?;
        let applied = apply(&mut self.doc, op, &cx)?;
        if applied.patch.is_some() {
            self.save()?;
        }
        Ok(applied)
    }

    fn apply_all(&mut self, steps: Vec<Operation>, force: bool) -> Result<(), StoreError> {
        if !self.counts_steps {
            return as_one(steps).map_or(Ok(()), |op| self.apply(&op, force).map(drop));
        }
        let mut draft =
            FileCib { path: None, doc: self.doc.clone(), who: self.who.clone(), ..*self };
        steps.iter().try_for_each(|step| draft.apply(step, force).map(drop))?;
        if Version::of(&draft.doc) == Version::of(&self.doc) {
            return Ok(());
        }
        self.doc = draft.doc;
        self.save()
    }

    fn is_live(&self) -> bool {
        false
    }
}

/// Overwrites a file in place, because the calling program may have it open to read the result.
///
/// # Errors
/// If the file cannot be written.
pub fn write_file(path: &std::path::Path, text: &str) -> std::io::Result<()> {
    common_fs::volatile::write(path, text)?;

    // A pipe or a terminal cannot be synced.
    if path.is_file() {
        std::fs::File::options().write(true).open(path)?.sync_all()?;
    }
    Ok(())
}

/// The effective user for a CIB file: `CIB_user` if set, otherwise no specific user.
pub fn user() -> Requester {
    let Some(user) = env("CIB_user") else { return Requester::default() };
    let groups = groups_from_env().unwrap_or_else(|| groups_of(&user));
    Requester { user, groups, ..Requester::default() }
}

/// The groups of the user in `CIB_user`, if the environment has them.
pub fn groups_from_env() -> Option<Vec<String>> {
    let groups = env("CIB_user_groups")?;
    Some(groups.split_whitespace().map(str::to_owned).collect())
}

/// Looks up a user in the system databases.
pub fn user_named(name: &str) -> Requester {
    Requester { user: name.to_owned(), groups: groups_of(name), ..Requester::default() }
}

/// The groups that the user belongs to, by `/etc/group` and `/etc/passwd`.
fn groups_of(user: &str) -> Vec<String> {
    // The full names of users are often in Latin-1.
    let read = |path| {
        String::from_utf8_lossy(
            &common_fs::bounded::read(path, crate::input::FILE_MAX).unwrap_or_default(),
        )
        .into_owned()
    };
    let passwd = read("/etc/passwd");
    let primary = passwd
        .lines()
        .map(|l| l.split(':').collect::<Vec<_>>())
        .find(|f| f.first() == Some(&user))
        .and_then(|f| f.get(3).map(|g| g.to_string()));
    let mut groups = Vec::new();
    for line in read("/etc/group").lines() {
        let fields: Vec<&str> = line.split(':').collect();
        let [name, _, id, members] = fields[..] else { continue };
        if Some(id) == primary.as_deref() || members.split(',').any(|m| m == user) {
            groups.push(name.to_string());
        }
    }
    groups
}

/// The shadow CIB directory.
pub fn shadow_dir() -> PathBuf {
    if let Ok(dir) = std::env::var("CIB_shadow_dir") {
        return PathBuf::from(dir);
    }
    match std::env::var("HOME") {
        Ok(home) if !home.is_empty() && !nix::unistd::geteuid().is_root() => {
            PathBuf::from(home).join(".cib")
        }
        _ => PathBuf::from("/var/lib/pacemaker/cib"),
    }
}

/// The file of a shadow CIB.
pub fn shadow_file(name: &str) -> PathBuf {
    shadow_dir().join(format!("shadow.{name}"))
}

/// The value of an environment variable, if it is not empty.
pub fn env(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|v| !v.is_empty())
}

/// The CIB file selected by the environment; `None` for the live CIB.
pub fn local_path() -> Option<PathBuf> {
    let shadow = env("CIB_shadow").map(|name| shadow_file(&name));
    shadow.or_else(|| env("CIB_file").filter(|path| path != "-").map(PathBuf::from))
}
