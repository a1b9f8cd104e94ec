"""Runs lint and the tests, the cheap parts first, and stops after the first part that fails."""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from cloudless.dev import containerd
from cloudless.testing.runner.parts import Part, in_workers, run, select, stop_on_signals
from cloudless.testing.scheduling import Capacity

FAST: Final = ("test/smoke", "test/property", "test/unit")
SIMULATED: Final = ("test/sim", "test/fuzz")
# The installer and Docker compile and unpack for minutes, so each is a part of the soak.
MACHINES: Final = ("test/integration/test_install.py", "test/integration/test_compose.py")
INSTALLS: Final = tuple(f"test/installs/check_{name}.py" for name in ("programs", "client", "wheels"))
FABRICS: Final = ("test", *(f"--ignore={path}" for path in (*FAST, *SIMULATED, *MACHINES)))
_DEFAULT: Final = ("lint", "fast")


def parts(workers: int, fabrics: int, environment: Mapping[str, str], options: Sequence[str] = ()) -> list[Part]:
    series = all_series(environment)
    return [
        Part("lint", "static checks", ("scripts/lint",)),
        Part(
            "fast",
            "unit and property tests, and one real fabric",
            in_workers(workers, *FAST, "-m", "not slow", *options),
        ),
        Part(
            "slow",
            "slow unit tests, simulations and fuzzing",
            in_workers(workers, *SIMULATED, *FAST, "-m", "slow", *options),
            series,
        ),
        Part("installs", "the wheels on other Pythons", in_workers(fabrics, *INSTALLS, *options)),
        Part("fabrics", f"real components, {fabrics} at a time", in_workers(fabrics, *FABRICS, *options), series),
    ]


def all_series(environment: Mapping[str, str]) -> dict[str, str]:
    """Container tests run on the newest containerd, and the runtime conformance tests also on the older ones."""
    if not environment.get("CI") and containerd.missing(containerd.SERIES[-1]):
        return {}
    return {
        "CONTAINERD_SERIES": environment.get("CONTAINERD_SERIES") or containerd.SERIES[-1],
        "CONTAINERD_CONFORMANCE": environment.get("CONTAINERD_CONFORMANCE", " ".join(containerd.SERIES)),
    }


def positive(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive number")
    return int(text)


def command_line(program: str, description: str | None) -> argparse.ArgumentParser:
    """The options that the gate and the soak share."""
    capacity = Capacity.here()
    parser = argparse.ArgumentParser(program, description=description, allow_abbrev=False)
    parser.add_argument("--list", action="store_true", help="show the parts, and run nothing")
    for name, default, meaning in (
        ("workers", capacity.workers, "processes for tests that compute"),
        ("fabrics", capacity.fabrics, "real fabrics that run at once"),
    ):
        text = f"{meaning} (${name.upper()}; {default} on this machine)"
        parser.add_argument(f"--{name}", type=positive, default=os.environ.get(name.upper()) or default, help=text)
    return parser


def prepare_process() -> None:
    stop_on_signals()
    # pytest compiles every test module in every worker unless it may keep the bytecode.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    if not os.environ.get("CI") and os.geteuid() == 0 and shutil.which("containerd"):
        os.environ["CLOUDLESS_REQUIRE_CONTAINERD"] = "1"


def _is_on(variable: str) -> bool:
    return os.environ.get(variable, "") not in ("", "0")


def main() -> int:
    parser = command_line("scripts/test", __doc__)
    parser.epilog = "Any other arguments go to pytest, and replace the parts after lint. COVERAGE=1 reports coverage."
    parser.add_argument("--only", nargs="+", metavar="PART", help="default: lint and fast; with $ALL or $CI, all")
    parser.add_argument("--keep-going", action="store_true", help="also run the parts after one that fails")
    given, arguments = parser.parse_known_args()
    coverage = ("--cov", "--cov-append", "--cov-report=") if _is_on("COVERAGE") else ()
    chosen = known = parts(given.workers, given.fabrics, os.environ, coverage)
    if given.list:
        print(*(f"{part.name:10}{part.purpose}" for part in known), sep="\n")
        return 0
    prepare_process()
    if arguments:
        if given.only:
            parser.error("give either --only or arguments for pytest")
        if arguments[0] in (part.name for part in known):
            parser.error(f"to run parts, use: scripts/test --only {shlex.join(arguments)}")
        command = in_workers(min(given.workers, given.fabrics), *coverage, *arguments)
        repeat = shlex.join(["scripts/test", *arguments])
        chosen = [known[0], Part("chosen", " ".join(arguments), command, all_series(os.environ), repeat=repeat)]
    elif given.only or not (_is_on("ALL") or os.environ.get("CI")):
        try:
            chosen = select(known, given.only or _DEFAULT)
        except ValueError as error:
            parser.error(str(error))
    if coverage:
        Path(".coverage").unlink(missing_ok=True)
    status = run(chosen, repeat="make test ONLY=", keep_going=given.keep_going)
    if coverage and not status:
        return subprocess.run([sys.executable, "-m", "cloudless.testing.coverage_report"], check=False).returncode
    return status


if __name__ == "__main__":
    sys.exit(main())
