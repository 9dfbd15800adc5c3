use std::os::unix::fs::symlink;

use cib_xml::Doc;

use super::*;
use crate::rules::{Surroundings, Unasked};

const WEB: &str = "<primitive id='r' class='systemd' type='web'/>";
const ENABLED: &str = "etc/systemd/system/multi-user.target.wants";

fn ocf(agent: &str, parameters: &[(&str, &str)]) -> String {
    let (provider, name) = agent.split_once(':').unwrap();
    let pairs = parameters
        .iter()
        .map(|(name, value)| format!("<nvpair id='{name}' name='{name}' value='{value}'/>"));
    format!(
        "<primitive id='r' class='ocf' provider='{provider}' type='{name}'><instance_attributes id='i'>{}\
         </instance_attributes></primitive>",
        String::from_iter(pairs)
    )
}

/// The findings on a host with these files. A text that begins with `-> ` is the target of a link.
fn found(resource: &str, files: &[(&str, &str)]) -> String {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        match text.strip_prefix("-> ") {
            Some(target) => symlink(target, path).unwrap(),
            None => std::fs::write(path, text).unwrap(),
        }
    }

    let xml =
        format!("<cib><configuration><resources>{resource}</resources></configuration></cib>");
    let cib = Doc::parse(&xml).unwrap();
    let surroundings =
        Surroundings { host: Some(root.path().to_owned()), ..Surroundings::default() };
    let findings = check(&Input::new(&cib, &Unasked, &surroundings));
    Vec::from_iter(findings.iter().map(Finding::to_string)).join("\n")
}

#[track_caller]
fn assert_finds(resource: &str, files: &[(&str, &str)], expected: &str) {
    let text = found(resource, files);
    assert!(text.contains(expected) && text.lines().count() == 1, "{text}");
}

/// The files of an enabled unit.
fn enabled(unit: &str, text: &str) -> [(String, String); 2] {
    [
        (format!("{ENABLED}/{unit}"), String::new()),
        (format!("etc/systemd/system/{unit}"), text.to_owned()),
    ]
}

fn borrowed(files: &[(String, String)]) -> Vec<(&str, &str)> {
    files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect()
}

#[test]
fn an_enabled_unit_is_found_unless_it_may_run_everywhere() {
    let files = enabled("web.service", "");
    let files = borrowed(&files);
    assert_eq!(
        found(WEB, &files),
        "resource r: on this host, web.service is enabled at boot, so it may run twice after a reboot; run \
         'systemctl disable web.service' on every node"
    );
    assert_eq!(found(WEB, &files[1..]), "");
    assert_eq!(found(&format!("<clone id='c'>{WEB}</clone>"), &files), "");
    assert_eq!(found(WEB, &[files[0], ("etc/systemd/system/web.service", "-> /dev/null")]), "");
}

#[test]
fn under_systemd_only_a_unit_without_a_guard_is_found() {
    let runtime = |unit| format!("run/systemd/system/multi-user.target.wants/{unit}.service");
    assert_eq!(found(WEB, &[(&runtime("web"), "")]), "");

    let ssh = WEB.replace("web", "ssh");
    assert_finds(&ssh, &[(&runtime("ssh"), "")], "systemctl disable --runtime ssh.service");
}

#[test]
fn a_unit_is_found_under_its_alias() {
    let mut files = enabled("httpd.service", "").to_vec();
    files.push(("usr/lib/systemd/system/web.service".into(), "-> httpd.service".into()));
    assert_finds(WEB, &borrowed(&files), "httpd.service is enabled at boot");
}

#[test]
fn a_generated_unit_is_disabled_in_its_source() {
    let unit = (
        "run/systemd/generator/web.service",
        "[Unit]\nSourcePath=/etc/containers/systemd/web.container\n",
    );
    let link = ("run/systemd/generator/default.target.wants/web.service", "-> ../web.service");
    let default = ("usr/lib/systemd/system/default.target", "-> graphical.target");

    assert_finds(
        WEB,
        &[unit, link, default],
        "remove the [Install] section from /etc/containers/systemd/web.container",
    );
    assert_eq!(found(WEB, &[unit, default]), "");
}

#[test]
fn other_units_may_activate_or_want_a_unit() {
    for (unit, text, expected) in [
        ("web.socket", "", "run 'systemctl disable web.socket'"),
        (
            "nightly.timer",
            "Unit=web.service",
            "nightly.timer starts at boot, and activates web.service",
        ),
        ("web.path", "", "run 'systemctl disable web.path'"),
        (
            "shop.service",
            "Wants=db.service \\\n web.service",
            "shop.service starts at boot, and pulls in",
        ),
    ] {
        let files = enabled(unit, text);
        assert_finds(WEB, &borrowed(&files), expected);
        assert_eq!(found(WEB, &borrowed(&files[1..])), "", "{unit} itself does not start");
    }
    assert_eq!(
        found(WEB, &borrowed(&enabled("shop.service", "After=web.service\n#Wants=web.service"))),
        ""
    );
}

#[test]
fn an_init_script_is_started_by_its_links_unless_a_unit_replaces_it() {
    let script = WEB.replace("systemd", "lsb");
    let link = ("etc/rc2.d/S01web", "");
    assert_finds(&script, &[link], "run 'update-rc.d web disable'");
    assert_finds(&script, &[("etc/rc.d/rc3.d/S85web", "")], "run 'chkconfig web off'");

    assert_eq!(found(&script, &[("etc/rc2.d/K01web", "")]), "");
    assert_eq!(found(&script, &[link, ("run/systemd/system/web.service", "")]), "");
}

#[test]
fn scripts_that_run_at_boot_are_read() {
    assert_finds(
        WEB,
        &[("etc/rc.local", "#!/bin/sh\nsystemctl start web\n")],
        "/etc/rc.local starts web.service",
    );
    assert_finds(
        WEB,
        &[("etc/cron.d/own", "@reboot root /etc/init.d/web start\n")],
        "/etc/cron.d/own starts",
    );
    assert_eq!(
        found(
            WEB,
            &[
                ("etc/rc.local", "# systemctl start web\n"),
                ("etc/crontab", "@daily root service web restart")
            ]
        ),
        ""
    );
}

#[test]
fn a_file_system_is_found_by_its_directory_or_its_device() {
    let mount =
        ocf("heartbeat:Filesystem", &[("device", "/dev/sdb1"), ("directory", "/srv/data/")]);
    let disk = [("dev/sdb1", ""), ("dev/disk/by-uuid/0a", "-> ../../sdb1")];
    let with = |entry| found(&mount, &[disk[0], disk[1], ("etc/fstab", entry)]);

    assert!(with("nas:/x /srv/data nfs defaults 0 0").contains("/etc/fstab mounts nas:/x"));
    assert!(with("UUID=0a /mnt ext4 noauto,x-systemd.automount").contains("on /mnt at boot"));
    assert_eq!(
        with("/dev/sdb1 /srv/data ext4 noauto\n#/dev/sdb1 /mnt\n/dev/sda1 / ext4 defaults"),
        ""
    );
    assert_finds(
        &mount,
        &borrowed(&enabled("srv-data.mount", "Where=/srv/data")),
        "srv-data.mount is enabled",
    );
}

#[test]
fn a_container_is_started_by_its_policy_or_by_a_unit() {
    let with = |options| ocf("heartbeat:docker", &[("run_opts", options)]);
    assert_finds(&with("-p 80:80 --restart always"), &[], "with --restart=always");
    assert_eq!(found(&with("--restart=always --restart=no"), &[]), "");
    let bundle = "<bundle id='b'><podman image='i' options='--restart=unless-stopped'/></bundle>";
    assert_finds(bundle, &[], "resource b: with --restart=unless-stopped");

    let unit = |name| {
        enabled("own.service", &format!("ExecStart=/usr/bin/podman run --name={name} image"))
    };
    assert_finds(&with(""), &borrowed(&unit("r")), "own.service is enabled");
    assert_eq!(found(&with(""), &borrowed(&unit("other"))), "");
}

#[test]
fn a_service_of_the_same_program_is_found() {
    assert_finds(
        &ocf("heartbeat:mysql", &[]),
        &borrowed(&enabled("mariadb.service", "")),
        "mariadb.service is enabled",
    );

    let process = ocf("systole:process", &[("command", "/usr/bin/python3 -u /opt/shop.py")]);
    let unit =
        |script| enabled("own.service", &format!("ExecStart=-/usr/bin/python3 {script} $OPTIONS"));
    assert_finds(&process, &borrowed(&unit("/opt/shop.py")), "own.service is enabled");
    assert_eq!(found(&process, &borrowed(&unit("/opt/other.py"))), "");
}

#[test]
fn a_domain_with_autostart_is_found() {
    let machine = ocf("heartbeat:VirtualDomain", &[("config", "/etc/vm.xml")]);
    let definition = ("etc/vm.xml", "<domain><name>shop 1</name></domain>");
    let link = ("etc/libvirt/qemu/autostart/shop 1.xml", "-> /etc/libvirt/qemu/shop 1.xml");

    assert_finds(&machine, &[definition, link], "run 'virsh autostart --disable \"shop 1\"'");
    assert_eq!(found(&machine, &[definition]), "");
}
