//! Lists the options that the cluster knows.

use cib_model::{FENCE_DEVICE, META, OPTIONS, OptionDef};

use crate::output::{Element, Out};

/// The kind of options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Cluster options, in `crm_config`.
    Cluster,
    /// Parameters of fencing devices that the fencer reads.
    Fencing,
    /// Meta-attributes of primitives.
    Primitive,
}

impl Kind {
    /// A list's title, machine-readable name and options.
    fn table(self) -> (&'static str, &'static str, &'static [OptionDef]) {
        match self {
            Kind::Cluster => ("Cluster options", "cluster-options", OPTIONS),
            Kind::Fencing => {
                ("Fencing resource common parameters", "fence-attributes", FENCE_DEVICE)
            }
            Kind::Primitive => ("Primitive meta-attributes", "primitive-meta", META),
        }
    }
}

/// Prints the options of a kind.
pub fn list(kind: Kind, all: bool, out: &mut Out) {
    let (title, name, table) = kind.table();
    out.line(&format!("{title}\n"));
    let mut parameters = Element::new("parameters");
    for option in table {
        let default = match option.default {
            Some(default) => format!("(default: {default})"),
            None => "(no default)".to_string(),
        };
        if all || !option.advanced {
            out.line(&format!("  * {}: {} {default}", option.name, option.about));
            if let Some(former) = option.former {
                out.line(&format!("    * formerly {former}"));
            }
            if let Some(why) = option.idle {
                out.line(&format!("    * without effect: {why}"));
            }
        }
        let content = Element::new("content").attr("type", option.kind());
        let choices = option.choices().iter().map(|c| Element::new("option").attr("value", c));
        let content = choices.fold(content.maybe("default", option.default), Element::child);
        // pcs and crmsh reject unlisted names. Legacy names are not marked as deprecated, because they are
        // the only ones that Pacemaker before 3.0.2 knows.
        for name in std::iter::once(option.name).chain(option.former) {
            parameters.push(
                Element::new("parameter")
                    .attr("name", name)
                    .attr("advanced", i32::from(option.advanced))
                    .attr("generated", 0)
                    .child(Element::new("longdesc").attr("lang", "en").text(option.about))
                    .child(Element::new("shortdesc").attr("lang", "en").text(option.about))
                    .child(content.clone()),
            );
        }
    }
    let version = Element::new("version").text("1.1");
    let agent = Element::new("resource-agent").attr("name", name);
    out.xml(agent.attr("version", env!("CARGO_PKG_VERSION")).child(version).child(parameters));
}
