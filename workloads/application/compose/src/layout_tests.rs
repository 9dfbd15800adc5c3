//! Layouts of projects, each with what Compose makes of it. An ignored test confirms that with Compose itself.

use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use crate::document::Files;
use crate::document::discovery::Shell;
use crate::input::Options;
use crate::read::services::is_enabled;

/// Where `cargo xtask setup --full` installs it.
const COMPOSE: &str = "/var/cache/systole-tests/docker-compose/bin/docker-compose";

/// A layout has three parts:
/// - files. `PATH=TEXT` has that text, with a comma for each line break. `PATH>SERVICE` is a Compose file with that
///   service, whose image is the value of `V`, or else `none`. `SERVICE@PROFILE` has a profile, and `SERVICE#NAME`
///   names the project;
/// - the command: its directory, its variables, and after `-f` its files;
/// - the project's name, its services, and their image.
const LAYOUTS: [(&str, &str, &str); 40] = [
    ("compose.yaml>a", ".", "shop a none"),
    ("compose.yaml>a compose.yml>b", ".", "shop a none"),
    ("compose.yml>a docker-compose.yml>b", ".", "shop a none"),
    ("docker-compose.yaml>a docker-compose.yml>b", ".", "shop b none"),
    ("compose.yaml>a compose.override.yaml>b", ".", "shop a,b none"),
    ("compose.yaml>a compose.override.yaml>b compose.override.yml>c", ".", "shop a,c none"),
    ("compose.yaml>a docker-compose.override.yml>b", ".", "shop a,b none"),
    ("docker-compose.yml>a compose.override.yaml>b", ".", "shop a,b none"),
    ("compose.yaml>a compose.override.yaml>b", ". -f compose.yaml", "shop a none"),
    ("compose.yaml>a x.yaml>b", ". -f compose.yaml x.yaml", "shop a,b none"),
    ("compose.yaml>a compose.override.yaml>b .env=V=top sub/x=", "sub", "shop a,b top"),
    ("compose.yaml>a .env=V=top sub/.env=V=sub", "sub", "shop a sub"),
    ("compose.yaml>a .env=V=file", ". V=shell", "shop a shell"),
    ("compose.yaml>a .env=V=file", ". COMPOSE_DISABLE_ENV_FILE=1", "shop a none"),
    ("compose.yaml>a .env=V=file one=V=one two=V=two", ". COMPOSE_ENV_FILES=one,two", "shop a two"),
    ("compose.yaml>a .env/bin=", ".", "shop a none"),
    ("compose.yaml>a#written", ".", "written a none"),
    ("compose.yaml>a#one compose.override.yaml>b#two", ".", "two a,b none"),
    ("compose.yaml>a#written .env=COMPOSE_PROJECT_NAME=env", ".", "env a none"),
    (
        "compose.yaml>a .env=COMPOSE_PROJECT_NAME=env",
        ". COMPOSE_PROJECT_NAME=shell",
        "shell a none",
    ),
    ("compose.yaml>a#x-${V} .env=V=v", ".", "x-v a v"),
    ("My.Site_2/compose.yaml>a", "My.Site_2", "mysite_2 a none"),
    ("compose.yaml>a x.yaml>b .env=COMPOSE_FILE=x.yaml", ".", "shop b none"),
    ("compose.yaml>a compose.override.yaml>b", ". COMPOSE_FILE=compose.yaml", "shop a none"),
    ("x.yaml>a y.yaml>b .env=COMPOSE_FILE=x.yaml:y.yaml", ".", "shop a,b none"),
    (
        "x.yaml>a y.yaml>b .env=COMPOSE_FILE=x.yaml+y.yaml,COMPOSE_PATH_SEPARATOR=+",
        ".",
        "shop a,b none",
    ),
    ("sub/x.yaml>a .env=COMPOSE_FILE=sub/x.yaml,V=top", ".", "sub a top"),
    (
        "sub/x.yaml>a .env=COMPOSE_FILE=sub/x.yaml,COMPOSE_PROJECT_NAME=tickets",
        ".",
        "tickets a none",
    ),
    ("sub/x.yaml>a .env=COMPOSE_FILE=sub/x.yaml sub/.env=V=sub", ".", "sub a sub"),
    ("sub/x.yaml>a .env=COMPOSE_FILE=sub/x.yaml,V=top sub/.env=V=sub", ".", "sub a top"),
    ("sub/x.yaml>a .env=COMPOSE_FILE=sub/x.yaml,W=top sub/.env=V=${W}2", ".", "sub a top2"),
    ("sub/x.yaml>a .env=V=top", ". COMPOSE_FILE=sub/x.yaml", "sub a top"),
    ("sub/x.yaml>a .env=V=top", ". -f sub/x.yaml", "sub a none"),
    ("sub/x.yaml>a .env=V=top sub/.env=V=sub", ". -f sub/x.yaml", "sub a sub"),
    ("x.yaml>a sub/x=", "sub -f ../x.yaml", "shop a none"),
    ("compose.yaml>a compose.override.yaml>b@dev", ".", "shop a none"),
    (
        "compose.yaml>a compose.override.yaml>b@dev .env=COMPOSE_PROFILES=x,COMPOSE_PROFILES=dev",
        ".",
        "shop a,b none",
    ),
    ("compose.yaml>a@x compose.override.yaml>b@y", ". COMPOSE_PROFILES=x,y", "shop a,b none"),
    ("compose.yaml>a@x compose.override.yaml>b@y", ". COMPOSE_PROFILES=*", "shop a,b none"),
    ("sub/x.yaml>a@x .env=COMPOSE_FILE=sub/x.yaml,COMPOSE_PROFILES=x", ".", "sub a none"),
];

fn compose_file(description: &str) -> String {
    let (service, name) = description.split_once('#').unwrap_or((description, ""));
    let (service, profile) = service.split_once('@').unwrap_or((service, ""));
    let services =
        format!("services: {{{service}: {{image: '${{V:-none}}', profiles: [{profile}]}}}}");
    if name.is_empty() { services } else { format!("name: {name}\n{services}") }
}

/// Calls `read` with the shell and the named files of each layout, and compares the project that it returns.
fn check_layouts(read: impl Fn(&Shell, &[&str]) -> serde_json::Value) {
    for (files, command, expected) in LAYOUTS {
        let root = tempfile::tempdir().unwrap();
        let top = root.path().join("shop");
        for file in files.split(' ') {
            let (path, text) = match file.split_once('>') {
                Some((path, description)) => (path, compose_file(description)),
                None => {
                    let (path, lines) = file.split_once('=').unwrap();
                    (path, lines.replace(',', "\n"))
                }
            };
            std::fs::create_dir_all(top.join(path).parent().unwrap()).unwrap();
            common_fs::volatile::create(top.join(path))
                .unwrap()
                .write_all(text.as_bytes())
                .unwrap();
        }

        let (words, named) = command.split_once(" -f ").unwrap_or((command, ""));
        let mut words = words.split(' ');
        let directory = top.join(words.next().unwrap()).components().collect();
        let pairs = words.filter_map(|word| word.split_once('='));
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let project =
            read(&Shell { directory, environment }, &Vec::from_iter(named.split_whitespace()));

        let services = project["services"].as_object().unwrap();
        let names = Vec::from_iter(services.keys().map(String::as_str)).join(",");
        let image = services.values().next().unwrap()["image"].as_str().unwrap();
        let found = format!("{} {names} {image}", project["name"].as_str().unwrap());
        assert_eq!(found, expected, "'{command}' with {files}");
    }
}

#[test]
fn a_project_is_found_and_named_as_by_compose() {
    check_layouts(|shell, named| {
        let paths = match named {
            [] => shell.compose_files().unwrap(),
            _ => named.iter().map(PathBuf::from).collect(),
        };
        let mut paths = Vec::from_iter(paths.iter().map(|path| shell.directory.join(path)));
        let overrides = Some(paths.split_off(1));
        let options = Options { overrides, is_discovered: named.is_empty(), ..Options::default() };

        let text = std::fs::read_to_string(&paths[0]).unwrap();
        let files = Files::find_from(shell, &text, &paths[0], &options, &mut Vec::new()).unwrap();
        let document = files.combine(&options, &|_| false, &mut Vec::new()).unwrap();

        let listed = document.root.get("services").unwrap().entries().iter();
        let enabled = listed.filter(|(_, part)| is_enabled(part, &document.variables));
        let services: serde_json::Value =
            enabled.map(|(name, part)| (name.clone(), part.to_json())).collect();
        serde_json::json!({"name": document.name, "services": services})
    });
}

#[test]
#[ignore = "needs docker-compose"]
fn compose_agrees_with_the_layouts() {
    check_layouts(|shell, named| {
        let mut compose = Command::new(COMPOSE);
        compose.current_dir(&shell.directory).envs(&shell.environment);
        for file in named {
            compose.args(["-f", file]);
        }
        let output = compose.args(["config", "--format", "json"]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    });
}
