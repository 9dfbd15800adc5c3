//! A procedure of any kind, and its form in a record: `{"TAG": STATE}`.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

use crate::claims::Claims;
use crate::step::Kind;

/// A kind whose struct is stored in the records. A field that is added after a release needs a default.
pub trait Stored:
    Kind + Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// Identifies the kind in a record, so it never changes.
    const TAG: &'static str;
}

/// The part of [`Stored`] that a trait object can have.
trait AnyKind: Kind + Any + Debug + Send + Sync {
    fn tag(&self) -> &'static str;
    fn state(&self) -> Box<RawValue>;
    fn copy(&self) -> Work;
}

impl<K: Stored> AnyKind for K {
    fn tag(&self) -> &'static str {
        K::TAG
    }

    fn state(&self) -> Box<RawValue> {
        to_raw_value(self).expect("all keys are strings")
    }

    fn copy(&self) -> Work {
        Work::new(self.clone())
    }
}

/// The parameters and the phase of a procedure.
#[derive(Debug)]
pub struct Work(Box<dyn AnyKind>);

impl Work {
    pub fn new(kind: impl Stored) -> Work {
        Work(Box::new(kind))
    }

    pub fn claims(&self) -> Claims {
        self.0.claims()
    }

    pub(crate) fn kind(&self) -> &dyn Kind {
        &*self.0
    }

    pub(crate) fn kind_mut(&mut self) -> &mut dyn Kind {
        &mut *self.0
    }

    /// `None` if it is of another kind.
    pub(crate) fn downcast_mut<K: Stored>(&mut self) -> Option<&mut K> {
        let any: &mut dyn Any = &mut *self.0;
        any.downcast_mut()
    }
}

impl Clone for Work {
    fn clone(&self) -> Work {
        self.0.copy()
    }
}

impl PartialEq for Work {
    fn eq(&self, other: &Work) -> bool {
        self.0.tag() == other.0.tag() && self.0.state().get() == other.0.state().get()
    }
}

impl Eq for Work {}

impl Serialize for Work {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([(self.0.tag(), self.0.state())])
    }
}

/// A stored [`Work`] whose kind has not been looked up yet.
pub(crate) type RawWork = BTreeMap<String, Box<RawValue>>;

/// Reads the stored state of one kind.
#[derive(Clone, Copy)]
pub struct Reader {
    pub tag: &'static str,
    read: fn(&RawValue) -> Option<Work>,
}

impl Reader {
    pub const fn of<K: Stored>() -> Reader {
        Reader {
            tag: K::TAG,
            read: |state| serde_json::from_str::<K>(state.get()).ok().map(Work::new),
        }
    }

    /// `None` if the work is of another kind, or damaged.
    pub(crate) fn read(&self, work: &RawWork) -> Option<Work> {
        if work.len() != 1 {
            return None;
        }
        (self.read)(work.get(self.tag)?)
    }
}
