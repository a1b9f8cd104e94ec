"""The results of one or several pytest runs, and the summary with which a run ends."""

from __future__ import annotations

import json
import shlex
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

# These variables select or change tests, so a command that repeats a test needs them.
_VARIABLES: Final = ("CI", "CONTAINERD_SERIES", "CONTAINERD_CONFORMANCE", "CLOUDLESS_REQUIRE_CONTAINERD", "OFFLINE_S")
_PREFIXES: Final = ("SOAK", "CHAOS_", "FUZZ_")


@dataclass
class Results:
    passed: int = 0
    skipped: Counter[str] = field(default_factory=Counter)  # by reason
    failed: dict[str, str] = field(default_factory=dict)  # the cause, by the command that repeats the failure
    not_run: int = 0  # after a crash or an interruption

    @classmethod
    def of(cls, reports: Mapping[str, list[Any]], environment: Mapping[str, str], *, collected: int) -> Results:
        """`reports` are pytest's, by outcome."""
        skipped = Counter(report.longrepr[2].removeprefix("Skipped: ") for report in reports.get("skipped", ()))
        failed: dict[str, str] = {}
        for report in (*reports.get("failed", ()), *reports.get("error", ())):
            failed.setdefault(repeat_command(report.nodeid, environment), _cause(report))
        outcomes = ("passed", "skipped", "failed", "error", "xfailed", "xpassed")
        ran = {report.nodeid for outcome in outcomes for report in reports.get(outcome, ())}
        return cls(len(reports.get("passed", ())), skipped, failed, max(0, collected - len(ran)))

    @classmethod
    def load(cls, file: Path) -> Results:
        passed, skipped, failed, not_run = json.loads(file.read_text())
        return cls(passed, Counter(skipped), failed, not_run)

    def save(self, file: Path) -> None:
        file.write_text(json.dumps([self.passed, self.skipped, self.failed, self.not_run]))

    def add(self, other: Results) -> None:
        self.passed += other.passed
        self.skipped += other.skipped
        self.failed |= other.failed
        self.not_run += other.not_run

    def summary(self) -> list[str]:
        lines = []
        if self.skipped:
            lines += ["", "Tests left out on this machine:"]
            lines += [f"{count:6} {reason}" for reason, count in self.skipped.most_common()]
        if self.not_run:
            lines += ["", f"Tests that did not run, because their part ended early: {self.not_run}"]
        if self.failed:
            lines += ["", "Failed, each with the command that repeats it:"]
            lines += [f"  # {cause}\n  {command}" for command, cause in self.failed.items()]
        return [*lines, "", f"{self.passed} passed, {len(self.failed)} failed, {self.skipped.total()} skipped"]


def repeat_command(nodeid: str, environment: Mapping[str, str]) -> str:
    """The shell command that runs this one test as it ran here."""
    if nodeid.rfind("@") > nodeid.rfind("]"):  # xdist appends the group, which pytest does not accept
        nodeid = nodeid.rpartition("@")[0]
    names = sorted(name for name in environment if name in _VARIABLES or name.startswith(_PREFIXES))
    variables = [f"{name}={shlex.quote(environment[name])}" for name in names if environment[name]]
    return " ".join([*variables, ".venv/bin/pytest", shlex.quote(nodeid)])


def _cause(report: Any) -> str:
    crash = getattr(report.longrepr, "reprcrash", None)
    text = crash.message if crash else str(report.longrepr).strip().rpartition("\n")[2]
    return str(text).partition("\n")[0][:200]
