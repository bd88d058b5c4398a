"""Reads the JUnit of a stored run with junitparser, which is written for the files of Jenkins and other CI servers."""

import argparse
import copy
import json
import shutil
import subprocess
import tempfile
from pathlib import Path

from junitparser import JUnitXml

NAME = "a<b & \"c\" ]]> 'µ' \x1b[2J \uffff"
# XML 1.0 has no way to write the last two.
NAME_IN_XML = NAME.replace("\x1b", "\ufffd").replace("\uffff", "\ufffd")
# The results that each gate's cases must have. The trials below cannot decide the last.
GATES = {"*.delivery.lost == 0": [], "*.*.p95 < 1ns": ["Failure"], "*.*.p95 <= 1.1x baseline": ["Skipped"]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("queuebench", type=Path)
    parser.add_argument("run", type=Path, help="the folder of a run of queues that lost nothing; it is not changed")
    options = parser.parse_args()

    with tempfile.TemporaryDirectory() as scratch:
        run = shutil.copytree(options.run, Path(scratch, "run"))
        record = json.loads((run / "result.json").read_text())
        record["gates"] = []
        record["subjects"] = record["subjects"][:1]
        record["subjects"][0]["name"] = NAME
        # Three trials that differ so much decide no gate against themselves.
        first = record["subjects"][0]["trials"][0]
        trials = [copy.deepcopy(first) | {"index": index} for index in range(3)]
        for trial, p95_us in zip(trials, [1e4, 2e4, 4e4], strict=True):
            for phase in trial["phases"]:
                phase["end_to_end_us"]["p95"] = p95_us
        record["subjects"][0]["trials"] = trials
        record["comparisons"] = []
        record["skipped"] = [{"subject": "absent", "reason": NAME}]
        (run / "result.json").write_text(json.dumps(record))

        file = Path(scratch, "junit.xml")
        command = [options.queuebench, "report", run, "--baseline", run, "--format", "junit", "--out", file]
        done = subprocess.run(command + [f"--gate={gate}" for gate in GATES], capture_output=True, timeout=120)
        assert done.returncode == 3, done
        (suite,) = JUnitXml.fromfile(str(file))

    results = {str(case.name): [type(result).__name__ for result in case.result] for case in suite}
    for gate, wanted in GATES.items():
        found = [result for name, result in results.items() if name.startswith(NAME_IN_XML) and name.endswith(gate)]
        assert found and all(result == wanted for result in found), (gate, results)
    assert results[f"{NAME_IN_XML}: delivery promise"] == [], results
    assert results["absent: delivery promise"] == ["Error"], results

    counts = [list(results.values()).count([kind]) for kind in ("Failure", "Error", "Skipped")]
    assert [suite.tests, suite.failures, suite.errors, suite.skipped] == [len(results), *counts], results
    print(f"junitparser reads {len(results)} test cases")


if __name__ == "__main__":
    main()
