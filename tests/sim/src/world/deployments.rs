//! Deployments of an application with a database, a job, and replicas with an address. The parameter `at` stands for
//! a service's version; see [`super::updates`] for the values that fail.

use application_workload::Deployment;
use application_workload::application::Definition;
use application_workload::application::history::History;
use application_workload::deployment::Order;
use cib_model::Time;
use cib_xml::Doc;
use crm_api::Request;
use crm_node::Input;
use crm_procedures::kinds::Work;
use crm_procedures::update::Policy;
use crm_procedures::update::image::Image;
use crm_procedures::{Intent, orders, registry};
use membership_base::{NodeId, Rng};

use super::randomness::Luck;
use super::resources::Workload;
use super::{Report, Scenario, WALL_MS, World, operator};

const APPLICATION: &str = "site";
const DATABASE: &str = "site-db-podman-0";
const JOB: &str = "site-job-podman-0";
const REPLICAS: [&str; 3] = ["site-web-podman-0", "site-web-podman-1", "site-web-podman-2"];
const ADDRESS: &str = "site-web-address";

const TICK_MS: u64 = 20;
/// Longer than a deployment and its undo take if all their time limits expire.
const END_WITHIN_MS: u64 = 400_000;

/// The versions of the database, the job and the replicas.
#[derive(Clone, Copy, Debug)]
struct Versions([&'static str; 3]);

const FIRST: Versions = Versions(["0", "0", "0"]);
const NEXT: [Versions; 7] = [
    Versions(["0", "1", "1"]),
    Versions(["0", "1", "1"]),
    Versions(["1", "1", "1"]),
    Versions(["0", "1", "unstartable"]),
    Versions(["1", "1", "crashing"]),
    Versions(["1", "unstartable", "1"]),
    Versions(["unconfigured", "1", "1"]),
];

impl Versions {
    fn are_good(self) -> bool {
        self.0.iter().all(|version| ["0", "1"].contains(version))
    }

    fn definition(self) -> Definition {
        let [database, job, web] = self.0;
        let job_parameter = r#"<nvpair id="site-job-c" name="completion" value="required"/>"#;
        let bundles = [
            bundle("db", database, 1, ""),
            bundle("job", job, 1, job_parameter),
            bundle("web", web, 3, ""),
        ];
        let bundles = bundles.concat();

        let xml = format!(
            r#"<cib><configuration><resources>{bundles}
            <primitive id="{ADDRESS}" class="ocf" provider="systole" type="vip">
              <instance_attributes id="site-a"><nvpair id="site-ip" name="ip" value="192.0.2.1"/></instance_attributes>
            </primitive></resources><constraints>
            <rsc_order id="app-1" first="site-db" then="site-job" kind="Optional"/>
            <rsc_order id="app-2" first="site-job" then="site-web" kind="Optional"/>
            <rsc_order id="app-3" first="site-web" then="{ADDRESS}" kind="Mandatory"/>
            <rsc_colocation id="app-4" rsc="{ADDRESS}" with-rsc="site-web" score="INFINITY"/>
            </constraints></configuration></cib>"#
        );
        let mut definition =
            Definition::of(&Doc::parse(&xml).expect("it is XML"), APPLICATION, &[]);
        for service in &mut definition.services {
            *service = service.enabled(!service.is_job());
        }
        definition
    }
}

fn bundle(service: &str, version: &str, replicas: u32, parameters: &str) -> String {
    format!(
        r#"<bundle id="site-{service}"><podman image="{service}@sha256:d1" replicas="{replicas}"/>
        <instance_attributes id="site-{service}-p">{parameters}
          <nvpair id="site-{service}-application" name="application" value="{APPLICATION}"/>
          <nvpair id="site-{service}-at" name="at" value="{version}"/>
        </instance_attributes></bundle>"#
    )
}

/// Whether a resource is part of the application. Each such resource may run only once.
pub(super) fn is_part(resource: &str) -> bool {
    resource.starts_with("site-")
}

struct Trial {
    world: World,
    next: Versions,
    /// How often the job had run before the second deployment.
    earlier_jobs: u32,
    has_had_fault: bool,
}

/// A second version is deployed while nodes, most often the DC, fail. In the end, all services must run the versions
/// of the latest revision. Without a fault, clients must not notice anything.
pub fn deployment(scenario: &Scenario) -> Report {
    let mut rng = Rng::new(scenario.seed ^ 0x6465_706c_6f79);
    let mut world = World::new(scenario.clone());
    if world.names.len() - world.rules.votes_only.len() < REPLICAS.len() {
        // Each replica needs a node that runs resources. The first seed has no node that only votes.
        world = World::new(Scenario { seed: 1, ..scenario.clone() });
        world.rng = Luck::of(scenario.seed);
    }

    world.workload = Workload::with(&[]);
    world.boot_all();
    world.until(15_000);

    let mut trial = Trial { world, next: FIRST, earlier_jobs: 0, has_had_fault: true };
    trial.order();
    trial.await_end();
    trial.check_result(true);

    trial.next = NEXT[rng.below(NEXT.len() as u64) as usize];
    trial.earlier_jobs = trial.jobs();
    trial.has_had_fault = false;
    trial.order();
    if rng.chance(700) {
        trial.watch(rng.below(20_000));
        trial.has_had_fault = true;

        let (fault, repair) = trial.world.draw_outage(&mut rng);
        trial.world.strike(&fault);
        trial.watch(rng.below(8000));
        trial.world.strike(&repair);
    }

    trial.await_end();
    trial.check_result(!trial.has_had_fault && trial.next.are_good());
    trial.world.report()
}

impl Trial {
    fn cib(&self) -> Doc {
        self.world.informed().map_or_else(cib_store::empty_cib, |(_, cib)| cib.clone())
    }

    fn order(&mut self) {
        let wanted = self.next.definition();
        let nodes: Vec<String> = self.world.names.values().cloned().collect();
        let image = Image {
            target: "site-web".to_owned(),
            name: "web".to_owned(),
            nodes,
            ..Image::default()
        };
        let order = Order {
            application: APPLICATION.to_owned(),
            previous: Definition::of(&self.cib(), APPLICATION, &[]),
            wanted,
            images: vec![image],
            policy: Policy { healthy_ms: 4000, deadline_ms: 40_000, ..Policy::default() },
            ..Order::default()
        };

        let work = Work::new(Deployment::new(order));
        let request = Request::OrderProcedure(orders::begin(&Intent {
            work,
            is_forced: false,
            max_wait_s: 1,
        }));
        self.world.input(NodeId(1), Input::Client { id: 0, who: operator(), request });
        self.watch(1000);
    }

    fn jobs(&self) -> u32 {
        self.world
            .hooks
            .starts
            .iter()
            .filter(|((id, _), _)| id == JOB)
            .map(|(_, count)| count)
            .sum()
    }

    fn versions_of(&self, resources: &[&str]) -> Vec<String> {
        resources.iter().flat_map(|resource| self.world.values_of(resource)).collect()
    }

    fn watch(&mut self, time_ms: u64) {
        let began = self.world.now.as_millis();
        for at in (began..began + time_ms).step_by(TICK_MS as usize) {
            self.world.until(at + TICK_MS);
            self.check_services();
        }
    }

    fn check_services(&mut self) {
        let versions = self.versions_of(&REPLICAS);
        let is_migrated =
            self.jobs() > self.earlier_jobs || versions.iter().all(|version| version == "0");
        self.world
            .checker
            .require(is_migrated, || format!("deployment: {versions:?} run before the job"));
        if self.has_had_fault {
            return;
        }

        self.world
            .checker
            .require(versions.len() >= 2, || format!("deployment: only {versions:?} serve"));
        for node in self.world.checker.active(ADDRESS) {
            let replica =
                REPLICAS.iter().find(|replica| self.world.checker.is_active(replica, node));
            let version = replica.and_then(|replica| self.world.hosts[&node].at.get(*replica));
            let is_served = version.is_some_and(|version| version != "crashing");
            self.world.checker.require(is_served, || {
                format!("deployment: node {node} has the address, but no service")
            });
        }
    }

    fn is_complete(&self) -> bool {
        let now = Time::from_epoch((WALL_MS / 1000) as i64);
        let count = |resource: &str| self.world.checker.active(resource).len();
        registry::in_progress(workloads_list::ALL, &self.cib(), now).is_empty()
            && self.world.is_well()
            && REPLICAS.iter().chain(&[DATABASE, ADDRESS]).all(|resource| count(resource) == 1)
            && count(JOB) == 0
    }

    fn await_end(&mut self) {
        for _ in 0..END_WITHIN_MS / 1000 {
            self.watch(1000);
            if self.is_complete() || self.world.checker.violation.is_some() {
                break;
            }
        }
    }

    fn check_result(&mut self, must_succeed: bool) {
        let cib = self.cib();
        let configured = Definition::of(&cib, APPLICATION, &[]);
        let recorded =
            History::read(&cib, APPLICATION).revisions.pop().map(|revision| revision.definition);
        let version = |id: &str| {
            configured.get(id).and_then(|service| service.parameter("at")).unwrap_or_default()
        };
        let [database, job, web] = ["site-db", "site-job", "site-web"].map(version);

        let has_succeeded = [&database, &job, &web] == self.next.0;
        let is_whole = (has_succeeded && self.next.are_good())
            || ([&database, &job, &web] == FIRST.0 && !must_succeed);
        let running = [self.versions_of(&[DATABASE]), self.versions_of(&REPLICAS)].concat();
        let runs_it = running == [database.as_str(), &web, &web, &web];
        let jobs = self.jobs() - self.earlier_jobs;

        let is_right = self.is_complete()
            && is_whole
            && runs_it
            && recorded.as_ref() == Some(&configured)
            && (self.has_had_fault || jobs <= 1);
        let next = self.next;
        self.world.checker.require(is_right, || {
            format!("deployment of {next:?}: {database}, {job} and {web} are configured, {running:?} run, {jobs} jobs")
        });
    }
}
