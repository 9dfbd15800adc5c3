//! Descriptions of the compatible tools. The binary provides them, because only it links the tools.

use crm_settings::Setting;

pub struct ToolTables {
    pub names: &'static [&'static str],
    /// The command lines of all tools, for man pages and completion scripts.
    pub commands: fn() -> Vec<clap::Command>,
    /// The options of the tool with this name, or of all tools.
    pub settings: fn(Option<&str>) -> Vec<Setting>,
    /// The RELAX NG schema of the tools' XML results.
    pub results_schema: fn() -> String,
}
