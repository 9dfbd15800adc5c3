//! `cargo xtask libraries`: Corosync's client libraries as shared objects.
//!
//! Shared objects built by rustc cannot carry the symbol versions that programs require, so these are linked
//! from a static library. Each contains only its own functions.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::{RELEASE, built, cargo, quiet, root, run};

/// A shared object as in Corosync 3.1.
struct Library {
    /// Without `lib` and `.so`.
    name: &'static str,
    /// The major version in the soname.
    number: u32,
    /// Symbol versions, each with its functions.
    versions: &'static [(&'static str, &'static [&'static str])],
    /// Unversioned functions. They also satisfy programs that ask for one of the versions.
    others: &'static [&'static str],
}

const LIBRARIES: [Library; 6] = [
    Library {
        name: "cfg",
        number: 7,
        versions: &[(
            "COROSYNC_CFG_0.82",
            &[
                "corosync_cfg_dispatch",
                "corosync_cfg_fd_get",
                "corosync_cfg_finalize",
                "corosync_cfg_initialize",
                "corosync_cfg_node_status_get",
                "corosync_cfg_ring_status_get",
                "corosync_cfg_trackstart",
                "corosync_cfg_trackstop",
            ],
        )],
        others: &[
            "corosync_cfg_get_node_addrs",
            "corosync_cfg_kill_node",
            "corosync_cfg_local_get",
            "corosync_cfg_reload_config",
            "corosync_cfg_reopen_log_files",
            "corosync_cfg_replyto_shutdown",
            "corosync_cfg_try_shutdown",
        ],
    },
    Library {
        name: "cmap",
        number: 4,
        versions: &[("COROSYNC_CMAP_1.0", &["cmap_initialize"])],
        others: &[
            "cmap_context_get",
            "cmap_context_set",
            "cmap_dec",
            "cmap_delete",
            "cmap_dispatch",
            "cmap_fd_get",
            "cmap_finalize",
            "cmap_get",
            "cmap_get_double",
            "cmap_get_float",
            "cmap_get_int16",
            "cmap_get_int32",
            "cmap_get_int64",
            "cmap_get_int8",
            "cmap_get_string",
            "cmap_get_uint16",
            "cmap_get_uint32",
            "cmap_get_uint64",
            "cmap_get_uint8",
            "cmap_inc",
            "cmap_initialize_map",
            "cmap_iter_finalize",
            "cmap_iter_init",
            "cmap_iter_next",
            "cmap_set",
            "cmap_set_double",
            "cmap_set_float",
            "cmap_set_int16",
            "cmap_set_int32",
            "cmap_set_int64",
            "cmap_set_int8",
            "cmap_set_string",
            "cmap_set_uint16",
            "cmap_set_uint32",
            "cmap_set_uint64",
            "cmap_set_uint8",
            "cmap_track_add",
            "cmap_track_delete",
        ],
    },
    Library {
        name: "corosync_common",
        number: 4,
        versions: &[],
        others: &["cs_strerror", "hdb_error_to_cs", "qb_to_cs_error"],
    },
    Library {
        name: "cpg",
        number: 4,
        versions: &[(
            "COROSYNC_CPG_1.0",
            &[
                "cpg_context_get",
                "cpg_context_set",
                "cpg_dispatch",
                "cpg_fd_get",
                "cpg_finalize",
                "cpg_initialize",
                "cpg_join",
                "cpg_leave",
                "cpg_mcast_joined",
                "cpg_membership_get",
                "cpg_zcb_alloc",
                "cpg_zcb_free",
            ],
        )],
        others: &[
            "cpg_flow_control_state_get",
            "cpg_iteration_finalize",
            "cpg_iteration_initialize",
            "cpg_iteration_next",
            "cpg_local_get",
            "cpg_max_atomic_msgsize_get",
            "cpg_model_initialize",
            "cpg_zcb_mcast_joined",
        ],
    },
    Library {
        name: "quorum",
        number: 5,
        versions: &[(
            "COROSYNC_QUORUM_1.0",
            &["quorum_dispatch", "quorum_finalize", "quorum_getquorate", "quorum_initialize"],
        )],
        others: &[
            "quorum_context_get",
            "quorum_context_set",
            "quorum_fd_get",
            "quorum_model_initialize",
            "quorum_trackstart",
            "quorum_trackstop",
        ],
    },
    Library {
        name: "votequorum",
        number: 8,
        versions: &[
            (
                "COROSYNC_VOTEQUORUM_1.0",
                &[
                    "votequorum_context_get",
                    "votequorum_context_set",
                    "votequorum_finalize",
                    "votequorum_getinfo",
                    "votequorum_initialize",
                    "votequorum_qdevice_poll",
                    "votequorum_qdevice_register",
                    "votequorum_qdevice_unregister",
                    "votequorum_setexpected",
                    "votequorum_setvotes",
                    "votequorum_trackstart",
                    "votequorum_trackstop",
                ],
            ),
            (
                "COROSYNC_VOTEQUORUM_1.1",
                &[
                    "votequorum_get_qdevice_extra_info",
                    "votequorum_model_initialize",
                    "votequorum_set_qdevice_extra_info",
                ],
            ),
        ],
        others: &[
            "votequorum_dispatch",
            "votequorum_fd_get",
            "votequorum_qdevice_master_wins",
            "votequorum_qdevice_update",
        ],
    },
];

const USAGE: &str = "usage: cargo xtask libraries [--profile PROFILE] [--to DIRECTORY]";

/// Builds the libraries. With `--profile`, links them from an existing build instead of a new one.
pub(crate) fn make(words: &[String]) -> anyhow::Result<()> {
    let (mut profile, mut to) = (None, root().join("target/libraries"));
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let value = words.next().cloned().with_context(|| format!("{word}: {USAGE}"))?;
        match word.as_str() {
            "--profile" => profile = Some(value),
            "--to" => to = PathBuf::from(value),
            _ => bail!(USAGE),
        }
    }
    if profile.is_none() {
        run(&mut cargo(&["build", "--release", "--locked", "-p", "membership-libraries"]))?;
    }
    link(&built(profile.as_deref().unwrap_or(RELEASE)), &to)?;
    println!("{}", to.display());
    Ok(())
}

/// Links the libraries from the static library in the directory `built`, which also caches them.
pub(crate) fn link(built: &Path, to: &Path) -> anyhow::Result<()> {
    let archive = built.join("libmembership_libraries.a");
    ensure!(archive.exists(), "{} is missing: build membership-libraries first", archive.display());
    let kept = built.join("client-libraries");
    fs::create_dir_all(to)?;
    fs::create_dir_all(&kept)?;
    LIBRARIES.iter().try_for_each(|library| library.provide(&archive, &kept, to))
}

/// Whether the file is newer than the others.
fn is_newest(file: &Path, others: &[&Path]) -> anyhow::Result<bool> {
    if !file.exists() {
        return Ok(false);
    }
    let changed = |path: &Path| fs::metadata(path)?.modified();
    let made = changed(file)?;
    others.iter().try_fold(true, |newest, other| Ok(newest && changed(other)? < made))
}

impl Library {
    fn functions(&self) -> impl Iterator<Item = &str> {
        self.versions.iter().flat_map(|(_, functions)| *functions).chain(self.others).copied()
    }

    /// Writes the library to the directory `to`, reusing the copy in `kept` if it was linked from this
    /// archive.
    fn provide(&self, archive: &Path, kept: &Path, to: &Path) -> anyhow::Result<()> {
        let name = format!("lib{}.so.{}", self.name, self.number);
        let (ours, kept) = (to.join(&name), kept.join(&name));
        // The symbol lists are compiled into this program, so it is an input too.
        if is_newest(&kept, &[archive, &std::env::current_exe()?])? {
            fs::copy(&kept, &ours)?;
        } else {
            self.link(archive, to, &name)?;
            // Replace atomically: other processes may be reading or writing the cached copy.
            let new = kept.with_extension(std::process::id().to_string());
            fs::copy(&ours, &new)?;
            fs::rename(&new, &kept)?;
        }
        // The development symlink, for linking programs.
        let plain = to.join(format!("lib{}.so", self.name));
        if !plain.exists() {
            symlink(&name, plain)?;
        }
        Ok(())
    }

    fn link(&self, archive: &Path, to: &Path, name: &str) -> anyhow::Result<()> {
        let part = |end: &str| to.join(format!("{}.{end}", self.name));
        let (object, list, versions) = (part("o"), part("symbols"), part("versions"));
        // Collect these functions and their dependencies in one object.
        let mut gather = Command::new("ld");
        gather.args(["-r", "-o"]).arg(&object);
        self.functions().for_each(|function| _ = gather.args(["-u", function]));
        quiet(gather.arg(archive))?;
        fs::write(&list, self.functions().collect::<Vec<_>>().join("\n") + "\n")?;
        let mut hide = Command::new("objcopy");
        quiet(hide.arg(format!("--keep-global-symbols={}", list.display())).arg(&object))?;
        let mut link = Command::new("cc");
        link.args(["-shared", "-s", "-o"]).arg(to.join(name)).arg(&object);
        link.arg(format!("-Wl,-soname,{name},--gc-sections,-z,relro,-z,now,-z,nodelete"));
        if !self.versions.is_empty() {
            let nodes = self
                .versions
                .iter()
                .map(|(version, names)| format!("{version} {{ {}; }};\n", names.join("; ")));
            fs::write(&versions, nodes.collect::<Vec<_>>().concat())?;
            link.arg(format!("-Wl,--version-script={}", versions.display()));
        }
        quiet(&mut link)?;
        // The linker sets the executable bits, which libraries must not have.
        fs::set_permissions(to.join(name), fs::Permissions::from_mode(0o644))?;
        for file in [object, list, versions] {
            // Some of the files may not exist.
            let _ = fs::remove_file(file);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_function_of_the_crate_is_in_a_library() {
        let source = root().join("membership/libraries/src");
        let mut defined = Vec::new();
        for file in fs::read_dir(source).unwrap() {
            let text = fs::read_to_string(file.unwrap().path()).unwrap();
            let plain = text.split("pub extern \"C\" fn ").skip(1);
            defined.extend(plain.filter_map(|rest| Some(rest.split_once('(')?.0.to_owned())));
            let numbers = text.lines().filter_map(|line| line.trim().strip_suffix(','));
            let numbers = numbers.filter(|line| line.contains(": cmap_get_"));
            defined.extend(numbers.flat_map(|line| line.split(' ').skip(2).map(str::to_owned)));
        }
        defined.retain(|name| !name.starts_with('$'));
        defined.sort();
        let mut listed: Vec<&str> = LIBRARIES.iter().flat_map(Library::functions).collect();
        listed.sort_unstable();
        assert_eq!(defined, listed);
    }

    #[test]
    fn library_surface_matches_its_snapshot() {
        let mut surface = tests_surface::Surface::default();
        for library in &LIBRARIES {
            let soname = format!("lib{}.so.{}", library.name, library.number);
            for (version, functions) in library.versions {
                for function in *functions {
                    surface.add(&format!("{soname} {function}"), *version);
                }
            }
            for function in library.others {
                surface.add(&format!("{soname} {function}"), "unversioned");
            }
        }
        tests_surface::check("libraries", &surface);
    }
}
