//! Applications in the console and the API.

use tests_lab::{Cluster, PASSWORD, Runtime, Shop};

use super::updates::api;
use super::{Browser, wait_healthy};

#[test]
#[ignore = "needs root and packages"]
fn an_application_is_shown_and_rolled_back() {
    let lab = Cluster::lab("console", 3).env("WEB_OPTIONS", "--tls off --listen 127.0.0.1:7630");
    let shop = Shop::start_on(lab, Runtime::Podman).unwrap();
    shop.add_users("node1").unwrap();
    wait_healthy(&shop);
    let browser = Browser::start(&shop);
    browser.open("/applications");
    browser.log_in(PASSWORD);
    browser.wait_text("systole app deploy");

    shop.deploy("1").unwrap();
    shop.deploy("broken-2").unwrap_err();
    browser.wait_text("healthy");
    browser.check_layout("applications");
    browser.click("link text", "shop");
    for text in [
        "was rolled back",
        "3 of 3 running",
        "8080:80",
        "/srv/disk/shop/data",
        "version 1 starts",
        "cannot read the settings",
        "%",
    ] {
        browser.wait_text(text);
    }
    browser.check_layout("application-failed");

    shop.deploy("3").unwrap();
    browser.wait_text("Revision 2");
    browser.check_layout("application");
    assert!(!browser.text().contains("sesame"));
    assert_eq!(api(&browser, "GET", "applications/shop", None)[1]["revision"], 2);
    assert_eq!(api(&browser, "GET", "applications/other", None)[0], 404);

    browser.click("css selector", "a[aria-label='Roll back to revision 1']");
    browser.wait_text("Update shop-web, one replica at a time");
    browser.check_layout("application-rollback");
    browser.click("xpath", "//button[.='Roll shop back to revision 1']");
    browser.wait_text("instances updated");
    browser.check_layout("application-updating");
    browser.wait_text("rolled back to 1");
    assert_eq!(shop.get(Shop::WEB).unwrap(), "1 sesame");

    browser.open("/resources/shop-web");
    browser.wait_text("shop:1");
    browser.check_layout("bundle");
}
