use super::*;

/// The calls of `pcs`, each as its arguments joined by `|`, and the lines of the warnings. `pcs fail` fails.
fn calls(text: &str) -> anyhow::Result<(Vec<String>, Vec<usize>)> {
    let (mut found, mut calls) = (ImportState::without_cluster(), Vec::new());
    follow(
        text,
        "pcs",
        |_| false,
        &mut found,
        |_, input| {
            let Input::Call(call) = input else { return false };
            let input = call.input.iter().map(|(line, text)| format!("{line}:{text}"));
            calls.push(call.words[1..].iter().cloned().chain(input).collect::<Vec<_>>().join("|"));
            call.words[1] != "fail"
        },
    )?;
    found.order_warnings();
    let line = |note: &String| note.split([' ', ':']).nth(1).unwrap().parse().unwrap();
    let mut lines: Vec<usize> = found.notes.iter().map(line).collect();
    lines.sort_unstable();
    Ok((calls, lines))
}

#[track_caller]
fn check(text: &str, expected: &[&str], warned: &[usize]) {
    let (calls, lines) = calls(text).unwrap();
    assert_eq!(calls, expected);
    assert_eq!(lines, warned);
}

#[test]
fn quotes_redirections_and_wrappers_are_removed() {
    check("set -e\npcs a 'b $c' \\\n d=\"e\\\"\\f\" g#h # i\n", &["a|b $c|d=e\"\\f|g#h"], &[]);
    check("pcs a 2>&1 b >/dev/null; pcs c &>log </dev/null", &["a|b", "c"], &[]);
    check("sudo -u root LANG=C /usr/sbin/pcs a\nX=1 pcs b | tee log", &["a", "b"], &[2]);
    check("pcs a \\ \n b\n", &["a|b"], &[1]);
}

#[test]
fn variables_with_fixed_values_are_expanded() {
    check("A='1 2'\nexport P=\"pcs -f ${A}\"\n$P \"$A\" x=$A", &["-f|1|2|1 2|x=1|2"], &[]);
    check("A=$(hostname -s)\npcs $A\npcs ${B:-1}\npcs `a; b` $1\npcs a$ ''", &["a$|"], &[2, 3, 4]);
    check("A=1\nif x; then A=2; fi\npcs $A\nA=1\n. ./more\npcs $A", &[], &[2, 3, 5, 6]);
}

#[test]
fn loops_and_braces_are_expanded() {
    check("for a in 1 2; do for b in x y\ndo pcs $a$b; done; done", &["1x", "1y", "2x", "2y"], &[]);
    check("pcs n{1,2}=5 {08..10} '{a,b}' {c}", &["n1=5|n2=5|08|09|10|{a,b}|{c}"], &[1]);
    check(
        "pcs {a,\"b\"}\npcs {a,{b,c}}\nfor a in $(x); do\npcs a\ndone\npcs b",
        &["b"],
        &[1, 2, 4],
    );
    check("for a in 1 2; do\npcs $a\nx && break\npcs b\ndone", &["1"], &[3, 3, 4]);
}

#[test]
fn commands_that_may_not_run_are_left_out() {
    check("if x\nthen\npcs a\nelse\npcs b\nfi\npcs c", &["c"], &[1, 3, 5]);
    check("f() {\npcs a\n}\nfunction g {\npcs b\n}\n( pcs c )\n{ pcs d; }", &["c", "d"], &[2, 5]);
    check(
        "pcs a &&\npcs b || exit 1\npcs fail && pcs c\npcs d || pcs e",
        &["a", "b", "fail", "d"],
        &[3, 4],
    );
    check("x && {\npcs a\n}\npcs b\nexit\npcs c", &["b"], &[1, 2, 6]);
    check("case $1 in\na)\npcs a;;\nesac\npcs b", &["b"], &[2, 3]);
    check("pcs a ip=<address> b\npcs a (b or c)", &[], &[1, 2]);
}

#[test]
fn here_documents_are_not_commands() {
    check("cat >f <<E\npcs it's\nE\npcs a", &["a"], &[1]);
    check(
        "A=1\npcs a <<-E\n\t$A \\\nb\n\t$B\n\tE\npcs b <<'E'\n$A\nE\n",
        &["a|3:1 b", "b|8:$A"],
        &[5],
    );
}

#[test]
fn scripts_that_are_incomplete_or_grow_without_bound_are_refused() {
    let loops = "for a in {1..99}; do ".repeat(4) + "true; " + &"done; ".repeat(4);
    let doubling = "A=x\n".to_owned() + &"A=$A$A\n".repeat(40);
    for (text, reason) in [
        ("\npcs 'a", "line 2: unterminated quoted string"),
        ("pcs <<E\na\n", "line 1: unterminated here-document"),
        ("pcs $(a", "line 1: unterminated '('"),
        (&loops, "more than 100000 commands"),
        (&doubling, "the script is too large"),
    ] {
        let error = calls(text).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}
