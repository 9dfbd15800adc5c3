//! The agent as a stand-alone executable for the tests of this crate: `container-agent ACTION`.

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let agents = [application_container::AGENT];
    std::process::exit(resource_agents_agents::run("container", &args, &agents));
}
