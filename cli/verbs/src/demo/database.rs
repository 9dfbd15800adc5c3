//! `systole demo --database`: a PostgreSQL failover while a client writes.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use nix::unistd::User;

use super::{CLIENT, Demo, NODES, STEP_TIMEOUT, VIP, print_line};

/// Home directory of the `postgres` user; each host needs its own copy.
pub(super) fn home(is_root: bool) -> anyhow::Result<std::path::PathBuf> {
    ensure!(is_root, "--database needs root, because the servers run as the user postgres");
    let user = User::from_name("postgres")?;
    Ok(user.context("--database needs PostgreSQL 15 or later: install its server package")?.dir)
}

impl Demo {
    fn run_on(&self, host: &str, command: &[&str]) -> anyhow::Result<String> {
        let output = self.hosts.exec(host, command, 2 * STEP_TIMEOUT)?;
        ensure!(
            output.success(),
            "'{}' failed: {}{}",
            command.join(" "),
            output.stdout,
            output.stderr
        );
        Ok(output.stdout)
    }

    /// Shows a command and its output.
    fn show(&self, node: &str, words: &[&str]) -> anyhow::Result<()> {
        let exe = std::env::current_exe()?.to_string_lossy().into_owned();
        print_line(&format!(
            "\n$ systole {}",
            super::shown(&Vec::from_iter(words.iter().map(|word| (*word).to_owned())))
        ));
        print_line(self.run_on(node, &[&[exe.as_str()], words].concat())?.trim_end());
        Ok(())
    }

    fn sql(&self, statement: &str) -> anyhow::Result<String> {
        let server = format!(
            "host={VIP} user=postgres sslmode=disable connect_timeout=2 tcp_user_timeout=100"
        );
        self.run_on(CLIENT, &["psql", "--no-psqlrc", "-Atq", "-d", &server, "-c", statement])
    }

    pub(super) fn run_database_scenario(&self) -> anyhow::Result<()> {
        let [primary, survivor, _] = NODES;
        let home = home(self.is_root)?.to_string_lossy().into_owned();
        for node in NODES {
            self.run_on(node, &["chown", "postgres:", &home])?;
            // Remove the database from an earlier run in the same work directory.
            let earlier = self.hosts.disk(node, std::path::Path::new(&home))?.join("systole");
            earlier.exists().then(|| std::fs::remove_dir_all(earlier)).transpose()?;
        }
        let (address, hba) = (VIP.to_string(), "host all postgres samenet trust");
        self.show(
            primary,
            &[
                "database",
                "create",
                "pg",
                "postgresql",
                "--address",
                &address,
                "--hba",
                hba,
                "--wait",
            ],
        )?;
        self.show(primary, &["database", "status"])?;
        self.sql("create table orders (number int)")?;

        let (acknowledged, is_over) = (Mutex::new(Vec::new()), AtomicBool::new(false));
        let last = || acknowledged.lock().ok().and_then(|all| all.last().map(|(_, at)| *at));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for number in (0..u32::MAX).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    let began = Instant::now();
                    let is_done =
                        self.sql(&format!("insert into orders values ({number})")).is_ok();
                    acknowledged
                        .lock()
                        .into_iter()
                        .for_each(|mut all| all.extend(is_done.then_some((number, began))));
                    std::thread::sleep(Duration::from_millis(10));
                }
            });
            let result = self.switch_off(primary, last);
            is_over.store(true, Ordering::Relaxed);
            result
        })?;
        let rows = self.sql("select number from orders")?;
        let rows: BTreeSet<u32> = rows.lines().filter_map(|line| line.parse().ok()).collect();
        let acknowledged = acknowledged.into_inner().unwrap_or_default();
        let lost = acknowledged.iter().filter(|(number, _)| !rows.contains(number)).count();
        print_line(&format!(
            "{} rows were acknowledged, and {lost} of them are lost.",
            acknowledged.len()
        ));

        print_line(&format!(
            "\nPowering {primary} on again. It automatically rejoins as a standby."
        ));
        self.hosts.power_on(primary)?;
        self.wait(&format!("{primary} to stream"), |demo| {
            let Ok(client) = demo.client_of(survivor) else { return false };
            let status =
                admin_ops::workloads::database::status(&mut admin_ops::Cluster::over(client), "pg");
            status
                .is_ok_and(|status| status.instances.iter().filter(|i| i.synchronous).count() == 2)
        })?;
        self.show(survivor, &["database", "status"])
    }

    /// `last` is when the latest acknowledged insert began.
    fn switch_off(&self, primary: &str, last: impl Fn() -> Option<Instant>) -> anyhow::Result<()> {
        let began = Instant::now();
        self.wait("the client to write", |_| {
            last().is_some_and(|at| at > began + Duration::from_secs(1))
        })?;
        print_line(&format!(
            "\nA client is inserting rows. Switching off {primary}, the primary; its BMC keeps running."
        ));
        self.hosts.power_off(primary)?;
        let off = Instant::now();
        self.wait("the client to write again", |_| last().is_some_and(|at| at > off))?;
        print_line(&format!(
            "The client resumed writing after {:.2} s.",
            off.elapsed().as_secs_f64()
        ));
        Ok(())
    }
}
