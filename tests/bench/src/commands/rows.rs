//! The commands that are measured, each with the tool of Pacemaker that does the same job.
//!
//! In a line, `$N` is a new number for each run.

use crate::stack::Stack;

pub(super) const SCRAPE: &str = "curl -sf http://127.0.0.1:7630/metrics";

pub(super) struct Row {
    pub(super) name: &'static str,
    own: &'static str,
    baseline: Option<&'static str>,
    pub(super) is_change: bool,
    /// A condition on the exit status, in the shell's arithmetic. A command that fails would look fast.
    pub(super) success: &'static str,
}

pub(super) const ROWS: &[Row] = &[
    Row::query("status", "systole status").beside("crm_mon -1"),
    Row::query("status --json", "systole status --json").beside("crm_mon --output-as=xml"),
    Row::verdict("health", "systole health").beside("crm_mon -1"),
    Row::verdict("check", "systole check"),
    Row::verdict("verify", "systole verify").beside("crm_verify --live-check"),
    Row::query("explain", "systole explain r7").beside("crm_simulate --live-check --show-scores"),
    Row::query("resource list", "systole resource list").beside("crm_resource --list"),
    Row::query("resource show", "systole resource show r7").beside("crm_resource -r r7 --query-xml"),
    Row::query("config show", "systole config show"),
    Row::preview("node standby --dry-run", "systole node standby node1 --dry-run")
        .beside("crm_simulate --live-check --run --node-down node1"),
    // The services have no clients, so the drill may be refused after it has been planned.
    Row { success: "$? == 0 || $? == 10 || $? == 107", ..Row::query("drill --dry-run", "systole drill --dry-run") },
    Row::query("history list", "systole history list"),
    Row::query("incident list", "systole incident list"),
    // The server caches its answer for a second, so this is not repeated at once.
    Row::query("/metrics", "sleep 1 && curl -sf http://127.0.0.1:7630/metrics").change(),
    Row::tool("crm_mon -1"),
    Row::tool("cibadmin --query"),
    Row::tool("crm_attribute --name stonith-enabled --query"),
    Row::tool("crm_resource --resource r7 --locate"),
    Row::tool("crm_node --list"),
    Row::tool("attrd_updater --name bench --update $N").change(),
    Row::tool("crm_attribute --node node1 --name bench --update $N").change(),
    Row::query("resource update", "systole resource update r7 fake=$N")
        .beside("crm_resource -r r7 --set-parameter fake --parameter-value $N")
        .change(),
    Row::query("resource cleanup", "systole resource cleanup r7")
        .beside("crm_resource -r r7 --cleanup")
        .change(),
    Row::query("resource create", "systole resource create new$N ocf:heartbeat:Dummy")
        .beside("cibadmin -C -o resources -X \"<primitive id='new$N' class='ocf' provider='heartbeat' type='Dummy'/>\"")
        .change(),
];

impl Row {
    const fn query(name: &'static str, own: &'static str) -> Row {
        Row { name, own, baseline: None, is_change: false, success: "$? == 0" }
    }

    /// Its exit status says how severe its findings are.
    const fn verdict(name: &'static str, own: &'static str) -> Row {
        Row { success: "$? <= 2", ..Row::query(name, own) }
    }

    /// Systole's dry run exits with 10 if it finds a change.
    const fn preview(name: &'static str, own: &'static str) -> Row {
        Row { success: "$? % 10 == 0", ..Row::query(name, own) }
    }

    /// A tool that both stacks have.
    const fn tool(line: &'static str) -> Row {
        Row::query(line, line).beside(line)
    }

    const fn beside(self, baseline: &'static str) -> Row {
        Row { baseline: Some(baseline), ..self }
    }

    const fn change(self) -> Row {
        Row { is_change: true, ..self }
    }

    pub(super) fn line(&self, stack: Stack) -> Option<&'static str> {
        match stack {
            Stack::Systole => Some(self.own),
            Stack::Pacemaker => self.baseline,
        }
    }
}
