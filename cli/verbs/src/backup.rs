//! `systole cluster backup` and `restore`.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use admin_base::rules::Writer;
use admin_bootstrap::backup::{Restore, private_parts};
use admin_ops::ErrorKind;
use admin_ops::recovery::backup::Backup;
use admin_ops::recovery::{agent_state, expected_data};
use admin_ops::shared::edit::difference;
use admin_ops::writing::procedure::RestoreClaim;
use admin_ops::writing::{disruption, preview};
use anyhow::{Context, ensure};
use cib_xml::Doc;
use common_fs::durable::{self, Access};

use crate::apply::prompt_yes_no;
use crate::options::Options;
use crate::outcome::{CHANGES_PENDING, DECLINED};
use crate::preview::{Outcome, Preview};
use crate::session::Session;
use crate::{doctor, note, print_done};

#[derive(clap::Args)]
pub(crate) struct BackupArgs {
    /// The file to create, which only its owner can read; `-` for standard output
    file: PathBuf,
    /// Include the keys and the values of secrets; this needs root
    #[arg(long)]
    with_secrets: bool,
}

#[derive(clap::Args)]
pub(crate) struct RestoreArgs {
    /// A file from 'systole cluster backup'; `-` for standard input
    file: PathBuf,
    /// Restore without asking for confirmation
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
}

pub(crate) fn save(session: &mut Session, args: &BackupArgs) -> anyhow::Result<()> {
    let mut backup = Backup::of(session)?;
    backup.private = args.with_secrets.then(|| private_parts(&backup)).transpose()?;
    if !session.info()?.quorate {
        session.warn("this node has no quorum, so other nodes may have a newer configuration");
    }
    if args.file == Path::new("-") {
        ensure!(
            !std::io::stdout().is_terminal(),
            "a backup may contain passwords: redirect it, or name a file"
        );
        out!("{}", backup.to_text());
        return Ok(());
    }
    let name = args.file.display().to_string();
    if let Ok(found) = args.file.symlink_metadata() {
        ensure!(
            found.is_file(),
            "{name} is not a regular file; name a new file, or '-' for standard output"
        );
        if !session.force {
            return Err(
                ErrorKind::Exists.error(format!("{name} exists; use --force to replace it"))
            );
        }
    }
    durable::replace(&args.file, backup.to_text(), Access::PRIVATE)
        .with_context(|| format!("cannot write {name}"))?;
    let private = backup.describe_secrets();
    let text = format!(
        "Saved the configuration and corosync.conf of {} in {name}. {private}",
        backup.cluster
    );
    print_done(session.json, "created", &[&name], &text);
    Ok(())
}

/// Returns the exit status, as `systole apply` does.
pub(crate) fn restore(args: &RestoreArgs, options: &Options) -> anyhow::Result<i32> {
    let backup = Backup::parse(&crate::cib::read(&args.file)?)
        .with_context(|| args.file.display().to_string())?;
    progress!(options.json, "Backup of {} from {}", backup.cluster, admin_ops::time(backup.at_ms));
    match std::os::unix::net::UnixStream::connect(crm_ipc::socket_path()) {
        Err(error) if error.kind() != std::io::ErrorKind::PermissionDenied => {
            restore_node(&backup, args, options)
        }
        _ => restore_cluster(&backup, args, &mut Session::open(options)?),
    }
}

fn restore_node(backup: &Backup, args: &RestoreArgs, options: &Options) -> anyhow::Result<i32> {
    let running = doctor::others();
    ensure!(running.is_empty(), "{} is running on this host; stop it first", running.join(", "));
    let (restore, json) = (Restore::of_node(backup, options.force)?, options.json);
    let preview = Preview::default().with(&restore.changes, &restore.warnings);
    let status = confirmed(preview, args, json, || restore.install(|text| note(json, text)))?;
    note(
        json,
        "The daemon is not running, so this covers only the node's files. Start it with 'systole cluster enable' \
         and 'systole cluster start'. It gets the configuration from the other nodes; if all were wiped, start \
         them all and repeat the restore on one.",
    );
    Ok(status)
}

fn restore_cluster(
    backup: &Backup,
    args: &RestoreArgs,
    session: &mut Session,
) -> anyhow::Result<i32> {
    session.ensure_live()?;
    let before = session.cib()?;
    let mut after = backup.configuration(&before, &session.info()?, session.force)?;
    let expected = expected_data::describe(&before, &after);
    let left_alone = agent_state::keep(&before, &mut after);
    admin_ops::shared::passwords::keep_stored(&before, &mut after);
    let wrong = preview::schema_problems(&after);
    if !wrong.is_empty() {
        return Err(ErrorKind::Invalid.error(format!("nothing was changed: {}", wrong.join("; "))));
    }
    let warnings = session.check_as(Writer::Restore, &before, &after)?;
    if !args.dry_run && !session.force {
        disruption::ensure_none(session, &before, &after)?;
    }
    let restore = Restore::of_cluster(backup, session)?;
    let mut preview = Preview::of(session, &before, &after)?
        .with(&[], &expected)
        .with(&[], &warnings)
        .with(&restore.changes, &restore.warnings);
    preview.left_alone = left_alone;
    confirmed(preview, args, session.json, || {
        let force = session.force;
        let claim = RestoreClaim::take(session, force)?;
        let result = restore_claimed(session, &restore, &before, &after);
        claim.release(session, result.is_ok());
        result
    })
}

fn restore_claimed(
    session: &mut Session,
    restore: &Restore,
    before: &Doc,
    after: &Doc,
) -> anyhow::Result<()> {
    // The claim has changed the version, so the content is compared.
    let ensure_unchanged = |cib: &Doc| {
        if admin_ops::syntax::replace::has_same_configuration(before, cib) {
            return Ok(());
        }
        Err(ErrorKind::Outdated.error("the configuration was changed concurrently; restore again"))
    };
    let cib = session.cib()?;
    ensure_unchanged(&cib)?;

    // Resources need their secrets as soon as they exist.
    restore.send(session).context("the configuration was not restored")?;
    let plan = |cib: &Doc| ensure_unchanged(cib).map(|()| difference(before, after));
    session.change_with_consent(cib, &mut |_, cib| plan(cib)).map(drop)
}

/// Shows the preview, and makes the change if the user agrees.
fn confirmed(
    mut preview: Preview,
    args: &RestoreArgs,
    json: bool,
    apply: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<i32> {
    if preview.outcome == Outcome::NothingToDo || args.dry_run {
        preview.tell(json);
        return Ok(if preview.outcome == Outcome::NothingToDo { 0 } else { CHANGES_PENDING });
    }
    if !json {
        preview.print();
    }
    if !args.yes {
        ensure!(
            !json && std::io::stdin().is_terminal(),
            "not a terminal: use --yes to restore or --dry-run to preview"
        );
        if !prompt_yes_no("\nRestore this?")? {
            outln!("Nothing was changed.");
            return Ok(DECLINED);
        }
    }
    apply()?;
    preview.outcome = Outcome::Applied;
    if json {
        preview.tell(json)
    } else {
        outln!("Restored.")
    }
    Ok(0)
}
