//! `systole app`, as the clients of an application see it.

use std::time::{Duration, Instant};

use tests_lab::{Runtime, Shop};

const TIME_LIMIT: Duration = Duration::from_secs(120);

#[track_caller]
fn assert_says(output: &str, text: &str) {
    assert!(output.contains(text), "no '{text}' in:\n{output}");
}

#[track_caller]
fn deploy(shop: &Shop, tag: &str) -> String {
    shop.deploy(tag).unwrap_or_else(|output| panic!("{output}\n{}", shop.consoles()))
}

#[track_caller]
fn wait_serves(shop: &Shop, web: &str, migrations: &str) {
    shop.wait_for(TIME_LIMIT, "the application serves", || {
        shop.get(Shop::WEB).is_ok_and(|body| body == web)
            && shop.get(Shop::DATABASE).is_ok_and(|body| body == migrations)
    });
}

fn node_of(shop: &Shop, service: &str) -> String {
    let status = shop.json("node1", "app status shop").unwrap();
    let service =
        status["services"].as_array().unwrap().iter().find(|one| one["name"] == service).unwrap();
    service["replicas"][0]["node"].as_str().unwrap().to_owned()
}

fn deployments_lose_no_request(runtime: Runtime) {
    let shop = Shop::start(runtime).unwrap();
    assert_says(&deploy(&shop, "1"), "shop is healthy at revision 1");
    assert_eq!(shop.replicas(), ["1 sesame"; 3]);
    assert_eq!(shop.get(Shop::DATABASE).unwrap(), "0 1");
    assert_says(&deploy(&shop, "1"), "up to date");

    shop.start_balancer(&Shop::balancer_settings()).unwrap();
    let client =
        shop.client(Shop::BALANCER, Duration::from_millis(50), Duration::from_secs(20)).unwrap();

    shop.write("node1", "password.txt", "changed").unwrap();
    assert_says(&shop.deploy("missing").unwrap_err(), "nothing was changed");
    shop.write("node1", "password.txt", "sesame").unwrap();

    deploy(&shop, "2");
    assert_eq!(shop.replicas(), ["2 sesame"; 3]);
    for tag in ["bad-migration", "broken-3"] {
        let output = shop.deploy(tag).unwrap_err();
        assert_says(&output, "shop was rolled back");
        assert_says(&output, "cannot read the settings");
        assert_eq!(shop.replicas(), ["2 sesame"; 3]);
    }

    shop.run("node2", "systole app rollback shop --yes --healthy-time 1s").unwrap();
    assert_eq!(shop.replicas(), ["1 sesame"; 3]);
    shop.run("node3", "systole app restart shop web").unwrap();
    assert_says(&shop.run("node2", "systole app logs shop web").unwrap(), "version 1 starts");
    assert_says(&shop.run("node2", "systole app status shop").unwrap(), "rolled back to 1");

    assert_eq!(shop.get(Shop::DATABASE).unwrap(), "0 1 2 broken-3");
    let lost = client.samples().into_iter().filter(|sample| sample.answer.is_none());
    let lost = Vec::from_iter(lost.map(|sample| (sample.asked.elapsed(), sample.ended.elapsed())));
    assert_eq!(
        client.failures(),
        0,
        "ages of the lost requests' starts and ends at {:?}: {lost:?}\n{:?}\n{}",
        std::time::SystemTime::now(),
        shop.run("client", "cat /run/haproxy.log"),
        shop.consoles()
    );
    assert!(!shop.must("node1", "config show").contains("sesame"));
    assert!(!shop.whole_consoles().contains("let-me-pull"));

    shop.run("node2", "systole app remove shop --yes").unwrap();
    assert!(!shop.must("node1", "status").contains("shop-"));
    deploy(&shop, "4");
    assert_eq!(shop.get(Shop::DATABASE).unwrap(), "0 1 2 broken-3 4");
}

#[test]
#[ignore = "needs root and packages"]
fn deployments_with_podman_lose_no_request() {
    deployments_lose_no_request(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn deployments_with_docker_lose_no_request() {
    deployments_lose_no_request(Runtime::Docker);
}

#[test]
#[ignore = "needs root and packages"]
fn an_application_survives_failures_and_a_restore_on_wiped_nodes() {
    let shop = Shop::start(Runtime::Podman).unwrap();
    let with_files = "    environment: {GREETING: \"a 'b'\"}\n    volumes: [./greeting:/etc/greeting:ro]\n    ports:";
    shop.write("node1", "compose.yaml", &Shop::compose_file().replace("    ports:", with_files))
        .unwrap();
    shop.write("node1", "greeting", "hello").unwrap();
    deploy(&shop, "1");
    let page = "1 a 'b' sesame hello";

    // The deployment goes on without its command and its DC.
    shop.run("node1", "TAG=2 systole app deploy --yes --healthy-time 2s --detach").unwrap();
    shop.wait_says("node1", "procedure list", "shop-web: ");
    let dc = shop.json("node1", "status").unwrap()["dc"].as_str().unwrap().to_owned();
    shop.power_off(&dc).unwrap();
    let page = page.replacen('1', "2", 1);
    shop.wait_for(3 * TIME_LIMIT, "all replicas are updated", || {
        shop.replicas() == [page.as_str(); 3]
    });
    shop.wait("the revision is recorded", || {
        shop.json("node1", "app status shop").is_ok_and(|status| status["revision"] == 2)
    });
    shop.settle();

    // Neither the job nor the web servers run again with the database.
    let home = node_of(&shop, "db");
    let since = Instant::now();
    let other = shop.another(&[&home]);
    let containers = || shop.sh(other, "podman ps --quiet --filter name=shop-web").unwrap();
    let before = containers();
    shop.power_off(&home).unwrap();
    wait_serves(&shop, &page, "0 1 2");
    assert!(shop.switched_off(&home, since).is_some());
    assert_eq!(containers(), before);
    shop.wait_formed();
    shop.settle();

    let backup = shop.follow("node1", "systole cluster backup - --with-secrets");
    for node in shop.nodes() {
        shop.follow(node, "touch /srv/hold; systole cluster stop --force");
    }
    for node in shop.nodes() {
        shop.follow(node, "podman system reset --force; rm -rf /var/lib/systole*/* /var/lib/pacemaker/* /etc/corosync/*");
        shop.power_off(node).unwrap();
        shop.power_on(node).unwrap();
        shop.write(node, "site.backup", &backup).unwrap();
        shop.run(node, "systole cluster restore site.backup --yes; rm /srv/hold").unwrap();
    }
    shop.wait_formed();
    shop.run("node2", "systole cluster restore site.backup --yes").unwrap();
    wait_serves(&shop, &page, "0 1 2");

    shop.settle();
    shop.run("node3", "systole app rollback shop --yes --healthy-time 1s").unwrap();
    assert_eq!(shop.replicas(), ["1 a 'b' sesame hello"; 3]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_in_standby_holds_up_neither_a_deployment_nor_its_undo() {
    let shop = Shop::start(Runtime::Podman).unwrap();
    deploy(&shop, "1");
    let begin = |tag: &str| {
        shop.run(
            "node1",
            &format!("TAG={tag} systole app deploy --yes --healthy-time 5s --detach"),
        )
        .unwrap();
        shop.wait_says("node1", "procedure list", "1 of 3 instances updated");
        shop.must("node1", "node standby node3");
    };
    let wait_ended = |revision: u64| {
        shop.wait("the deployment has ended", || {
            !shop.must("node1", "status").contains("Deployment of shop")
        });
        assert_eq!(shop.json("node1", "app list").unwrap()[0]["revision"], revision);
        assert_eq!(shop.replicas(), ["2 sesame", "2 sesame", ""]);

        shop.must("node1", "node unstandby node3");
        shop.wait("the third replica is back", || shop.replicas() == ["2 sesame"; 3]);
        shop.settle();
    };

    begin("2");
    wait_ended(2);

    begin("3");
    let running = shop.json("node1", "app list").unwrap()[0]["procedure"]["id"].take();
    shop.must("node1", &format!("procedure cancel {}", running.as_str().unwrap()));
    wait_ended(2);
}
