#!/usr/bin/env python3
"""Runs crm_simulate on the scheduler's cases in a Pacemaker source tree.

A case passes if its transition graph, its DOT file, its scores, its summary and its standard error
equal the files beside its input. White space, the numbers of actions and the order of independent
lines are not compared. Prints the differences of each failing case.
"""

import argparse
import difflib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from xml.etree import ElementTree

# The largest case takes a few seconds in a test build. The rest is for a busy machine.
TIMEOUT_SECONDS = 120
# A case that needs a particular time repeats it in the first line of its summary.
TIME_PREFIX = "Setting effective cluster time: "
# These depend on the release or on the number of processors.
VARYING_ATTRIBUTES = {"crm_feature_set", "batch-limit"}
# Elements whose `id` is a running number.
NUMBERED_ELEMENTS = {"synapse", "rsc_op", "pseudo_event", "crm_event"}
SHOWN_DIFFERENCES = 20


def without_spaces(lines: Iterable[str]) -> list[str]:
    squeezed = ("".join(line.split()) for line in lines)
    return [line for line in squeezed if line]


def text_lines(text: str) -> list[str]:
    return without_spaces(text.splitlines())


def score_lines(text: str) -> list[str]:
    return sorted(text_lines(text))


def dot_lines(text: str) -> list[str]:
    return sorted(set(text_lines(text)))


def summary_lines(text: str) -> list[str]:
    """Sorts the executed actions. The graph already determines which must precede which."""
    plan, heading, rest = text.partition("Executing Cluster Transition:")
    actions, next_heading, result = rest.partition("Revised Cluster Status:")
    before = text_lines(plan + heading)
    after = text_lines(next_heading + result)
    return before + sorted(text_lines(actions)) + after


def start_tag(element: ElementTree.Element) -> str:
    ignored = VARYING_ATTRIBUTES | ({"id"} if element.tag in NUMBERED_ELEMENTS else set())
    attributes = sorted(item for item in element.items() if item[0] not in ignored)
    return f"{element.tag}{attributes}"


def unordered(element: ElementTree.Element) -> str:
    children = sorted(unordered(child) for child in element)
    return f"{start_tag(element)}({','.join(children)})"


def graph_lines(text: str) -> list[str]:
    """One line for the graph's options, and one for each action with its inputs."""
    try:
        graph = ElementTree.fromstring(text)
    except ElementTree.ParseError:
        return text_lines(text)
    return [start_tag(graph), *sorted(unordered(synapse) for synapse in graph)]


# Each kind of output has a directory and a file extension of its name.
NORMALIZERS: dict[str, Callable[[str], list[str]]] = {
    "exp": graph_lines,
    "dot": dot_lines,
    "scores": score_lines,
    "summary": summary_lines,
    "stderr": text_lines,
}


def expected_outputs(cases: Path, name: str) -> dict[str, str]:
    outputs = {}
    for kind in NORMALIZERS:
        path = cases / kind / f"{name}.{kind}"
        is_silent = kind == "stderr" and not path.exists()
        outputs[kind] = "" if is_silent else path.read_text(encoding="utf-8")
    return outputs


def actual_outputs(command: list[str]) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as scratch:
        run = partial(
            subprocess.run,
            cwd=scratch,
            env={"LC_ALL": "C", "TZ": "UTC", "CIB_shadow_dir": scratch},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            encoding="utf-8",
            timeout=TIMEOUT_SECONDS,
            check=True,
        )
        summary = run(command, stderr=subprocess.STDOUT)
        saving = ["--save-graph", "exp", "--save-dotfile", "dot", "--show-scores", "--quiet"]
        scores = run(command + saving, stderr=subprocess.PIPE)
        return {
            "exp": Path(scratch, "exp").read_text(encoding="utf-8"),
            "dot": Path(scratch, "dot").read_text(encoding="utf-8"),
            "scores": scores.stdout,
            "summary": summary.stdout,
            "stderr": scores.stderr,
        }


def differences(program: Path, cases: Path, name: str) -> list[str]:
    """Why a case fails; empty if it passes."""
    command = [str(program), "--simulate", "--xml-file", str(cases / "xml" / f"{name}.xml")]
    try:
        expected = expected_outputs(cases, name)
        first_line = expected["summary"].partition("\n")[0]
        if first_line.startswith(TIME_PREFIX):
            command += ["--set-datetime", first_line.removeprefix(TIME_PREFIX)]
        actual = actual_outputs(command)
    except (OSError, UnicodeError, subprocess.SubprocessError) as error:
        return [str(error)]

    found: list[str] = []
    for kind, normalize in NORMALIZERS.items():
        sides = normalize(expected[kind]), normalize(actual[kind])
        found += difflib.unified_diff(*sides, f"expected {kind}", f"actual {kind}", n=0, lineterm="")
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="a link to systole that is named crm_simulate")
    parser.add_argument("cases", type=Path, help="the directory cts/scheduler")
    parser.add_argument("names", nargs="+", help="the cases to run")
    parser.add_argument("--json", type=Path, help="write the results to this file")
    arguments = parser.parse_args()

    # Resolving the link would lose the name that selects the tool.
    check = partial(differences, arguments.program.absolute(), arguments.cases.absolute())
    results = []
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for name, found in zip(arguments.names, pool.map(check, arguments.names)):
            results.append({"name": name, "passed": not found})
            if found:
                print(f"{name} fails:", *found[:SHOWN_DIFFERENCES], sep="\n  ", flush=True)

    if arguments.json:
        arguments.json.write_text(json.dumps(results), encoding="utf-8")
    return 0 if all(result["passed"] for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())
