//! Boots the reference site, for trying things by hand. `cargo xtask site` runs it.
//!
//! Usage: `reference-site DIRECTORY PACKAGE...`. The directory gets the scripts `on` and `power`.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use nix::sys::stat::Mode;
use tests_lab::{BMC_PASSWORD, BMC_USER, CLIENT, Site};

const ORDERS: &str = "off HOST | on HOST | pull HOST | plug HOST | split HOST | heal | end";

fn main() -> anyhow::Result<()> {
    let arguments: Vec<PathBuf> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    let [directory, packages @ ..] = &arguments[..] else {
        bail!("usage: reference-site DIRECTORY PACKAGE...");
    };

    println!("Booting the site. This takes about a minute.");
    let site = Site::boot("site", packages)?;
    let on = directory.join("on");
    let power = directory.join("power");
    write_script(&on, &site.login_script()?)?;
    let orders = open_orders(&power)?;

    println!(
        "The servers node1 and node2 have 10.77.0.1 and 10.77.0.2, and the witness node3 has 10.77.0.3.
Their BMCs have 10.77.1.1 to 10.77.1.3, with the user {BMC_USER} and the password {BMC_PASSWORD}.
The packages are in /root, so the tutorial can begin. In another terminal:

    {on} node1 | node2 | node3 | {CLIENT} [COMMAND]
    {power} {ORDERS}

'pull' and 'plug' move the power cord, which the BMC needs too. 'split' cuts a host off from the other two.
'end' removes the site. Ctrl-C stops it too, but keeps its disks in the temporary directory.",
        on = on.display(),
        power = power.display()
    );

    for line in BufReader::new(orders).lines() {
        let line = line?;
        let words: Vec<&str> = line.split_whitespace().collect();
        if words == ["end"] {
            break;
        }
        match obey(&site, &words) {
            Ok(()) => println!("{line}: done"),
            Err(error) => println!("{line}: {error:#}"),
        }
    }

    fs::remove_file(on)?;
    Ok(fs::remove_file(power)?)
}

fn obey(site: &Site, words: &[&str]) -> anyhow::Result<()> {
    match words {
        ["off", host] => site.power_off(host)?,
        ["on", host] => site.power_on(host)?,
        ["pull", host] => site.pull_cord(host)?,
        ["plug", host] => site.plug_in_cord(host)?,
        ["split", host] => site.split_off(host)?,
        ["heal"] => site.end_split()?,
        _ => bail!("the orders are {ORDERS}"),
    }
    Ok(())
}

/// Creates a script that sends its arguments as one line, and returns the pipe from which they are read.
fn open_orders(script: &Path) -> anyhow::Result<File> {
    let pipe = script.with_extension("pipe");
    let _ = fs::remove_file(&pipe);
    nix::unistd::mkfifo(&pipe, Mode::S_IRWXU).context("cannot create a named pipe")?;
    write_script(script, "#!/bin/sh\necho \"$*\" 1<>\"$0.pipe\"\n")?;

    // With a writer of its own, the pipe stays open between two orders.
    Ok(File::options().read(true).write(true).open(pipe)?)
}

fn write_script(path: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o755))?)
}
