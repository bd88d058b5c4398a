"""What one command printed and stored."""

import json
from dataclasses import dataclass
from enum import IntEnum
from functools import cached_property
from pathlib import Path

from .scenario import Table


class Exit(IntEnum):
    DONE = 0
    FAILED = 1
    USAGE = 2
    MISSED = 3
    BROKEN = 4
    INTERRUPTED = 130


@dataclass
class Result:
    code: int
    stdout: str
    stderr: str
    was_interrupted: bool
    # The folder of `--out`.
    runs: Path

    @property
    def folder(self) -> Path:
        return self.runs / "latest"

    @cached_property
    def summary(self) -> Table:
        """The output of `--json`; empty if the run ended without one."""
        table: Table = json.loads(self.stdout or "{}")
        return table

    @property
    def points(self) -> list[Table]:
        """The summary of each point. A plain run is one point."""
        if "sweep" in self.summary:
            return [point["run"] for point in self.summary["sweep"]["points"]]
        return [self.summary] if self.summary else []

    @cached_property
    def records(self) -> list[Table]:
        """The run's record, and those of its points, its search and its hold."""
        return [json.loads(path.read_text()) for path in sorted(self.folder.resolve().rglob("result.json"))]

    def trials(self, subject: str) -> list[Table]:
        subjects = (it for record in self.records for it in record["subjects"] if it["name"] == subject)
        return [trial for it in subjects for trial in it["trials"]]

    def warnings(self, code: str) -> list[str]:
        return [it["text"] for record in self.records for it in record["warnings"] if it["code"] == code]

    def judgements(self) -> list[tuple[Table, Table]]:
        """Each subject at each point, with what the objective says of it."""
        return [
            (subject, judgement)
            for point in self.points
            for judgement in point.get("objective", {}).get("subjects", [])
            for subject in point["subjects"]
            if subject["name"] == judgement["subject"]
        ]

    def is_refused(self, subject: str) -> bool:
        """Whether the subject was left out beforehand, because it cannot do what the profile asks."""
        if self.code == Exit.USAGE:
            return "no system can run" in self.stderr or "leave it out of" in self.stderr
        return self.why_absent(subject).startswith("cannot run this profile")

    def why_absent(self, subject: str) -> str:
        skipped = (it for record in self.records for it in record["skipped"] if it["subject"] == subject)
        return next((str(it["reason"]) for it in skipped), "")

    def last_words(self) -> str:
        lines = self.stderr.splitlines()
        errors = [line for line in lines if line.startswith("error")]
        return str(self.summary.get("answer", {}).get("headline") or " ".join(errors or lines[-3:]))
