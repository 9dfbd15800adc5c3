//! The settings `check` and `files`, with nginx. Its sites and their certificate are in a directory that outlasts a boot.

use std::time::Duration;

use super::{ADDRESS, Site, USER, lab};

const SITE: &str = "/etc/shop/site.conf";
const CONFIGURATION: &str = r#"
    echo 'include /etc/shop/*.conf;' >/etc/nginx/conf.d/shop.conf
    [ -e /etc/shop/site.conf ] || echo 'server { listen 81; return 200 first; }' >/etc/shop/site.conf"#;

/// nginx runs on node1.
fn start(name: &str) -> Site {
    let site = Site::start(lab(name).persistent("/etc/shop"), "nginx", CONFIGURATION);
    site.keep_requesting("curl -f http://$ADDRESS:81/");
    site.must("node1", "node standby node2");
    site.must(
        "node1",
        &format!("resource create address ocf:systole:vip ip={ADDRESS} --group www"),
    );
    site.must("node1", "resource create web systemd:nginx meta check=http://shop.example:81/ files=/etc/shop resource-stickiness=100 --group www");
    site.wait_served(None, |node| node == "node1");
    site.must("node1", "node unstandby node2");
    site.settle();
    site
}

fn write_site(site: &Site, node: &str, answer: &str) {
    site.sh(node, &format!("echo 'server {{ listen 81; return {answer}; }}' >{SITE}")).unwrap();
}

fn has(site: &Site, node: &str, text: &str) -> bool {
    site.sh(node, &format!("cat {SITE}")).is_ok_and(|file| file.contains(text))
}

fn page(site: &Site) -> String {
    site.sh(USER, "curl -fsm 2 http://$ADDRESS:81/").unwrap_or_default()
}

#[test]
#[ignore = "needs root and packages"]
fn a_reload_copies_good_files_and_undoes_bad_ones() {
    let site = &start("files");
    let listing =
        |node| site.sh(node, "cd /etc/shop; find . -printf '%p %u %g %m %l\\n' | sort").unwrap();

    write_site(site, "node1", "200 second");
    let more = "mkdir keys; echo secret >keys/old; chown www-data: keys/old; chmod 400 keys/old; ln -s keys/old key";
    site.sh("node1", &format!("cd /etc/shop; {more}")).unwrap();
    let report = site.must("node2", "resource reload www");
    assert!(report.contains("passes 'nginx -t' on node1 and node2"), "{report}");
    assert!(
        report.contains("Copied to node2. Reloaded on node1, and clients are served."),
        "{report}"
    );
    assert_eq!((page(site).as_str(), listing("node2")), ("second", listing("node1")));

    write_site(site, "node1", "200 third; nonsense");
    let error = site.must_fail("node1", "resource reload web");
    assert!(error.contains("unknown directive"), "{error}");
    assert!(has(site, "node1", "second") && has(site, "node2", "second"));
    site.sh("node1", "grep -r nonsense /var/lib/pacemaker/systole/files/web/saved-*").unwrap();

    write_site(site, "node1", "200 of-node1");
    write_site(site, "node2", "200 of-node2");
    let error = site.must_fail("node1", "resource reload web");
    assert!(error.contains("nothing was overwritten"), "{error}");
    assert!(has(site, "node1", "of-node1") && has(site, "node2", "of-node2"));
    site.must("node1", "resource reload web --from node2");
    assert_eq!(page(site), "of-node2");

    // As a renewal hook does it.
    site.sh("node1", "rm -r /etc/shop/key*").unwrap();
    write_site(site, "node1", "200 by-hand");
    site.sh("node1", "systemctl reload nginx").unwrap();
    let delay = site.wait("the standby has the edit", || has(site, "node2", "by-hand"));
    println!("the standby had the edit after {delay:.1?}");
    site.wait("it has the deletion", || listing("node2") == listing("node1"));

    site.wait_told("node1", "health", "Healthy");
    site.assert_no_failures("node1");

    // Without the setting, the files are compared again.
    site.must("node1", "resource meta web files=");
    site.stays(Duration::from_secs(2), "nothing is reported", || {
        !site.says("node1", "check").contains(SITE)
    });
    write_site(site, "node1", "200 unnamed");
    site.wait_told("node1", "check", &format!("{SITE} has changed on node1"));
}

#[test]
#[ignore = "needs root and packages"]
fn files_that_fail_the_check_are_undone_and_a_hung_server_is_restarted() {
    let site = &start("check");
    let first_run = site.property("node1", "InvocationID");

    write_site(site, "node1", "503");
    let error = site.sh("node1", "! systole resource reload web 2>&1").unwrap();
    assert!(
        error.contains("HTTP status 503") && error.contains("former files are back"),
        "{error}"
    );
    assert!(has(site, "node1", "first") && has(site, "node2", "first"));
    assert_eq!(
        (page(site).as_str(), site.property("node1", "InvocationID")),
        ("first", first_run.clone())
    );
    site.assert_no_failures("node1");

    site.sh("node1", "systemctl kill --signal=STOP nginx").unwrap();
    site.wait_served(None, |node| site.property(node, "InvocationID") != first_run);
    assert!(site.says("node1", "status").contains("it fails its check"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_that_was_away_catches_up_before_it_takes_over() {
    let site = &start("catch-up");
    site.sh("node2", "systemctl stop systole").unwrap();
    write_site(site, "node1", "200 second");
    site.must("node1", "resource reload web");
    assert!(has(site, "node2", "first"));

    site.must("node1", "resource move www node2 --force");
    site.sh("node2", "systemctl start systole").unwrap();
    site.wait_served(None, |node| node == "node2");
    assert_eq!(page(site), "second");
    let reloads = site.property("node2", "ExecReload");
    assert!(reloads.contains("pid=0"), "it has started with the former files: {reloads}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_power_cut_during_a_reload_leaves_all_of_the_old_files_or_all_of_the_new() {
    let site = &start("reload-cut");
    let versions = |node| site.sh(node, "cat /etc/shop/part-* | sort | uniq -c").unwrap();
    let write = |version: u64| {
        site.sh(
            "node1",
            &format!("for n in $(seq 300); do echo {version} >/etc/shop/part-$n; done"),
        )
    };
    write(0).unwrap();
    site.must("node1", "resource reload web");

    // The power goes as soon as the standby has the first new file, or the last one.
    for (version, part) in [(1, 1), (2, 99)] {
        write(version).unwrap();
        site.spawn("node1", &["systole", "resource", "reload", "web"]).unwrap();
        site.sh("node2", &format!("until grep -qx {version} /etc/shop/part-{part}; do :; done"))
            .unwrap();
        site.power_off("node2").unwrap();

        site.wait("node2 has booted", || site.sh("node2", "systole status").is_ok());
        site.wait_formed();
        site.settle();
        site.wait("node2 has one version", || versions("node2").trim().starts_with("300 "));
        site.must("node1", "resource reload web");
        assert_eq!(versions("node2").trim(), format!("300 {version}"));
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_served_certificate_is_reported_until_it_is_renewed() {
    let site = &start("certificate");
    let renew = |days: u32| {
        let script = format!(
            "cd /etc/shop; openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop.example \
             -keyout key.pem -out /run/request; openssl x509 -req -in /run/request -signkey key.pem -days {days} \
             -out cert.pem; systemctl reload nginx"
        );
        site.sh("node1", &script).unwrap();
    };
    let secure = "server { listen 443 ssl; ssl_certificate /etc/shop/cert.pem; \
                  ssl_certificate_key /etc/shop/key.pem; return 200; }";
    site.sh("node1", &format!("echo '{secure}' >/etc/shop/secure.conf")).unwrap();

    renew(0);
    site.wait_told("node2", "health", "shop.example");

    renew(90);
    site.wait_told("node2", "health", "Healthy");
    let key = |node| site.sh(node, "cat /etc/shop/key.pem").ok();
    site.wait("the standby has the key", || key("node2") == key("node1"));
}
