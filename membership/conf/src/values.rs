//! Typed access to the keys of a section.

use std::time::Duration;

use crate::keys;
use crate::tree::Section;
use crate::value::CmapValue;

/// The merged keys of all sections with one name; a later line overrides an earlier one.
pub(crate) struct Values<'a> {
    pub(crate) sections: Vec<&'a Section>,
    path: &'a str,
}

impl<'a> Values<'a> {
    pub(crate) fn of(root: &'a Section, path: &'a str) -> Values<'a> {
        Values { sections: root.sections.iter().filter(|s| s.name == path).collect(), path }
    }

    pub(crate) fn one(section: &'a Section, path: &'a str) -> Values<'a> {
        Values { sections: vec![section], path }
    }

    /// The subsections of `parent` with this name.
    pub(crate) fn children(parent: &'a Section, name: &str, path: &'a str) -> Values<'a> {
        Values { sections: parent.sections.iter().filter(|s| s.name == name).collect(), path }
    }

    /// Line and value; `None` if the key is absent or was already reported as invalid.
    pub(crate) fn get(&self, name: &str) -> Option<(usize, CmapValue)> {
        let entry = self.sections.iter().rev().find_map(|s| s.get(name))?;
        let value = keys::find(self.path, name)?.kind.read(&entry.value).ok()?;
        Some((entry.line, value))
    }

    /// The key's line number, if present.
    pub(crate) fn line_of(&self, name: &str) -> Option<usize> {
        self.sections.iter().rev().find_map(|s| s.get(name)).map(|e| e.line)
    }

    pub(crate) fn line(&self, name: &str) -> usize {
        self.line_of(name).unwrap_or_else(|| self.sections.last().map_or(1, |s| s.line))
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        match self.get(name)?.1 {
            CmapValue::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn number(&self, name: &str) -> Option<u32> {
        match self.get(name)?.1 {
            CmapValue::U8(n) => Some(n.into()),
            CmapValue::U16(n) => Some(n.into()),
            CmapValue::U32(n) => Some(n),
            CmapValue::U64(_) | CmapValue::Text(_) => None,
        }
    }

    pub(crate) fn millis(&self, name: &str) -> Option<Duration> {
        self.number(name).map(|n| Duration::from_millis(n.into()))
    }

    pub(crate) fn flag(&self, name: &str) -> Option<bool> {
        self.number(name).map(|n| n != 0)
    }

    pub(crate) fn switch(&self, name: &str) -> Option<bool> {
        self.text(name).and_then(|t| keys::switch(&t))
    }
}
