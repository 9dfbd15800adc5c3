//! What a rule has found in a configuration or on a host.

use std::fmt;

use crate::code::{Code, Severity};
use crate::problem::{Problem, Subject};
use crate::remedy::Remedy;

/// How bad a finding is. Each front end derives its own answer from this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// The configuration is invalid.
    Invalid,
    /// The configuration is invalid because it lacks something, as that of a new cluster does.
    Incomplete,
    /// Pacemaker accepts it, but it cannot work as it is written.
    Impossible,
    /// It works until something fails, and may then lose data or run a resource twice.
    Unsafe,
    /// It has some effect, a later command may make it work, or a deletion can cause it. So a configuration can be
    /// built, and taken apart, one entry at a time.
    Doubtful,
    /// A harmless setting that has no effect.
    Ignored,
}

impl Class {
    /// Whether a change that adds such a finding is refused.
    pub fn is_refused(self) -> bool {
        matches!(self, Class::Invalid | Class::Impossible)
    }

    /// Whether verification fails.
    pub fn is_error(self) -> bool {
        matches!(self, Class::Invalid | Class::Incomplete)
    }

    fn code(self) -> Code {
        match self {
            Class::Invalid | Class::Incomplete => Code::ConfigurationError,
            Class::Impossible => Code::SettingImpossible,
            Class::Unsafe => Code::SettingUnsafe,
            Class::Doubtful => Code::SettingDoubtful,
            Class::Ignored => Code::SettingIgnored,
        }
    }
}

/// A flaw of a configuration or a host. Its texts are parts of one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub class: Class,
    /// The code of its [`Problem`]: that of its class, unless there is a more specific one.
    pub code: Code,
    pub subject: Subject,
    /// What is wrong, and where. With the subject it identifies the finding, so it must not mention what
    /// unrelated changes alter, such as a list of all nodes.
    pub what: String,
    /// The evidence, or the consequence.
    pub why: Option<String>,
    /// `None` if there is nothing to say but to correct or delete the setting.
    pub remedy: Option<Remedy>,
    /// A second way to fence the nodes would end it, together with all others that have this flag.
    pub needs_fallback: bool,
    /// The id of the `nvpair` that it is about. Several rules may object to the same one.
    pub pair: Option<String>,
}

impl Finding {
    pub fn new(class: Class, what: impl Into<String>) -> Finding {
        Finding {
            class,
            code: class.code(),
            subject: Subject::default(),
            what: what.into(),
            why: None,
            remedy: None,
            needs_fallback: false,
            pair: None,
        }
    }

    #[must_use]
    pub fn with_code(self, code: Code) -> Finding {
        Finding { code, ..self }
    }

    #[must_use]
    pub fn because(self, why: impl Into<String>) -> Finding {
        Finding { why: Some(why.into()), ..self }
    }

    #[must_use]
    pub fn with_remedy(self, remedy: Remedy) -> Finding {
        Finding { remedy: Some(remedy), ..self }
    }

    /// Short for a remedy of the kind [`Remedy::repair`].
    #[must_use]
    pub fn with_repair(self, text: impl Into<String>) -> Finding {
        self.with_remedy(Remedy::repair(text))
    }

    #[must_use]
    pub fn of(mut self, resource: &str) -> Finding {
        self.subject.resource = Some(resource.to_owned());
        self
    }

    #[must_use]
    pub fn on(mut self, node: &str) -> Finding {
        self.subject.nodes.push(node.to_owned());
        self
    }

    #[must_use]
    pub fn about_pair(self, id: Option<&str>) -> Finding {
        Finding { pair: id.map(str::to_owned), ..self }
    }

    /// Begins the text with a place in the configuration, such as `constraint c`.
    #[must_use]
    pub fn at(self, place: &str) -> Finding {
        Finding { what: format!("{place}: {}", self.what), ..self }
    }

    /// Makes a resource the subject, and begins the text with it.
    #[must_use]
    pub fn in_resource(self, id: &str) -> Finding {
        self.at(&format!("resource {id}")).of(id)
    }

    /// What tells it from the other findings, also in another version of the configuration.
    pub fn identity(&self) -> (Subject, String) {
        (self.subject.clone(), self.what.clone())
    }

    pub fn is_critical(&self) -> bool {
        self.code.severity() == Severity::Critical
    }

    /// Its own remedy, or the general one.
    pub fn remedy(&self) -> Remedy {
        self.remedy.clone().unwrap_or_else(|| Remedy::repair("correct or delete it"))
    }

    pub fn problem(&self) -> Problem {
        let mut remedy = self.remedy();
        if let Some(first) = remedy.text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Problem { subject: self.subject.clone(), ..Problem::new(self.code, self.cause(), remedy) }
    }

    fn cause(&self) -> String {
        match &self.why {
            Some(why) => format!("{}: {why}", self.what),
            None => self.what.clone(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Some(remedy) => write!(f, "{}; {}", self.cause(), remedy.text),
            None => f.write_str(&self.cause()),
        }
    }
}
