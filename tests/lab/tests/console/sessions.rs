//! A session ends with a logout, a changed password or a locked account.

use nix::sys::signal::Signal;
use tests_lab::PASSWORD;

use super::updates::api;
use super::{Browser, OPTIONS, URL, start, wait_healthy};

#[test]
#[ignore = "needs root and packages"]
fn a_session_ends_with_its_account_and_a_logout_always_works() {
    let cluster = start();
    let browser = Browser::start(&cluster);
    browser.enter_console();

    // An unknown address is a page too.
    browser.open("/nowhere");
    assert!(browser.text_of("h1").contains("Not found"), "{}", browser.text());
    assert_eq!(browser.text_of("header nav").lines().count(), 7);
    browser.check_layout("not-found");
    assert_eq!(api(&browser, "GET", "nowhere", None)[1]["status"], 404);

    // This page does not reload by itself.
    browser.open("/backup");
    cluster.wait("the server has ended", || {
        cluster.signal("node1", "systole-web", Signal::SIGKILL).unwrap() == 0
    });
    cluster.serve_web(OPTIONS);
    wait_healthy(&cluster);
    browser.wait_text("Your session has ended");
    browser.click("css selector", "#logout button");
    browser.wait_focus("user");
    browser.log_in(PASSWORD);
    browser.wait_text("This partition has quorum");

    // The host's shadow file is a mount, which `usermod` cannot replace.
    cluster.sh("node1", "cp /etc/shadow /run/enabled").unwrap();
    let edit_account = |edit: &str| {
        cluster.sh("node1", &format!("sed '{edit}' /run/enabled >/run/shadow")).unwrap()
    };
    let token = cluster.must("node1", "web token create ann --state-dir /run/web");
    let curl = format!(
        "curl -so /dev/null -w '%{{http_code}}' -H 'Authorization: Bearer {}' {URL}/api/v1/status",
        token.trim()
    );

    let (lock, expiry, new_password) = ("s/^ann:/&!/", "/^ann:/s/::$/:1:/", "s/^ann:[^:]*/&x/");
    for (edit, status_of_token) in [(lock, "403"), (expiry, "403"), (new_password, "200")] {
        browser.open("/backup");
        edit_account(edit);
        assert_eq!(api(&browser, "GET", "session", None)[0], 401, "{edit}");
        assert_eq!(cluster.sh("node1", &curl).unwrap(), status_of_token, "{edit}");

        edit_account("");
        assert_eq!(api(&browser, "GET", "session", None)[0], 401, "{edit} is undone");
        assert_eq!(cluster.sh("node1", &curl).unwrap(), "200");
        browser.enter_console();
    }

    // An open page notices by itself.
    edit_account(lock);
    browser.wait_focus("user");
}
