use super::*;
use crate::command;

fn rewritten(line: &str) -> Result<Vec<String>, String> {
    let args = std::iter::once("systole").chain(line.split(' ')).map(OsString::from).collect();
    let args = translated(args, &command())?;
    Ok(args.into_iter().map(|arg| arg.into_string().unwrap()).collect())
}

/// A command line for each keyword of a phrase.
fn examples(phrase: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for part in phrase.split(' ') {
        let words: Vec<&str> = match part {
            "$REST*" => vec!["a b"],
            "$VOTES" => vec!["1"],
            _ if part.starts_with('$') => vec!["a"],
            keywords => keywords.split('|').collect(),
        };
        let extended = |line: &String| -> Vec<String> {
            words.iter().map(|word| format!("{line} {word}")).collect()
        };
        lines = lines.iter().flat_map(extended).collect();
    }
    lines.iter().map(|line| line.trim().to_owned()).collect()
}

#[test]
fn each_accepted_phrase_becomes_a_valid_command() {
    for line in ACCEPTED.iter().flat_map(|(phrase, _)| examples(phrase)) {
        let ours = rewritten(&line).unwrap_or_else(|answer| panic!("{line}: {answer}"));
        if let Err(error) = command().try_get_matches_from(&ours) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn each_answer_names_an_existing_command() {
    let command = command();
    for line in ANSWERED.iter().flat_map(|(phrase, _)| examples(phrase)) {
        let answer = rewritten(&line).unwrap_err();
        assert!(!answer.contains('$'), "{answer}");

        for named in answer.split("'systole ").skip(1) {
            let mut words = named.split([' ', '\'']);
            let noun = command.find_subcommand(words.next().unwrap()).expect(&answer);
            let verb = words.next().filter(|word| !word.is_empty() && noun.has_subcommands());
            assert!(verb.is_none_or(|verb| noun.find_subcommand(verb).is_some()), "{answer}");
        }
    }
}

#[test]
fn phrases_keep_their_meaning_and_their_options() {
    for (line, ours) in [
        ("--json resource --file f group add web vip", "resource group web vip --json --file f"),
        ("resource meta a set priority 5", "resource meta a priority=5"),
        (
            "resource create a b x=1 clone notify=true",
            "resource create a b x=1 --clone meta notify=true",
        ),
        ("resource create a b promotable --wait", "resource create a b --promotable --wait"),
        ("resource create a b group g op stop", "resource create a b --group g op stop"),
        ("stonith level add 1 alpha ipmi", "stonith level add alpha 1 ipmi"),
        (
            "constraint order promote db then app kind=Optional",
            "constraint order db then app --first-action=promote --then-action=start --kind=Optional",
        ),
        (
            "constraint colocation add a with master b -INFINITY",
            "constraint colocation a with b --score=-INFINITY --with-role=master",
        ),
        ("constraint colocation a b 100", "constraint colocation a with b --score=100"),
        (
            "constraint order set a b sequential=false set c setoptions kind=Optional",
            "constraint order --set=a b sequential=false --set=c --kind=Optional",
        ),
        ("constraint location add l a alpha -5", "constraint location a prefers alpha=-5 --id l"),
        (
            "constraint location a rule id=l score=-inf pingd lt 1",
            "constraint location a --rule=score=-INFINITY pingd lt 1 --id=l",
        ),
        ("constraint ticket add t a loss-policy=stop", "constraint ticket t a --loss-policy=stop"),
    ] {
        let words = rewritten(line).unwrap();
        assert_eq!(words[1..].join(" "), ours);
        command().try_get_matches_from(words).unwrap();
    }
}

#[test]
fn our_own_commands_are_left_alone() {
    for line in [
        "resource group web add",
        "resource group -- add vip",
        "resource create clone group --group clone",
        "resource create a b params x=1 rule #kind eq bundle",
        "constraint order start then stop",
        "constraint order set b",
        "constraint colocation add with b",
        "constraint colocation add b --score -100",
        "constraint location rule prefers alpha",
        "stonith level add alpha 1 ipmi",
        "stonith level add 2 1 ipmi",
    ] {
        assert_eq!(rewritten(line).unwrap()[1..].join(" "), line);
    }
}

#[test]
fn obvious_guesses_name_the_right_command() {
    for (guess, meant) in [
        ("node add gamma", "cluster node add"),
        ("node drain alpha", "node standby"),
        ("database list", "database status"),
        ("database failover pg", "database switchover"),
        ("db ls", "database status"),
        ("app ps", "app list"),
        ("app up", "app deploy"),
        ("volume rm data", "volume delete"),
        ("resources", "resource list"),
        ("undo", "history undo"),
        ("switchover pg", "database switchover"),
        ("backup file", "cluster backup"),
    ] {
        assert_eq!(rewritten(guess), Err(format!("use 'systole {meant}'")), "{guess}");
    }
    assert!(rewritten("xyzzy").is_ok() && rewritten("resource help").is_ok());
    assert_eq!(rewritten("resource show --help").unwrap()[1..], ["resource", "show", "--help"]);
}
