"""Help and usage errors are plain text and import only the command that was named."""

from __future__ import annotations

import subprocess
import sys

import pytest

from cloudless.testing.ctl import Ctl

PROGRAM = """
import sys
from cloudless.ctl.main import run
code = run(sys.argv[1:])
print(code, *sys.modules)
"""


@pytest.mark.parametrize(
    ("words", "code", "loaded"),
    [(["--help"], "0", set()), (["scale", "-h"], "0", {"scale"}), (["scale", "--nope"], "2", {"scale"})],
)
def test_help_and_usage_errors_import_little(words: list[str], code: str, loaded: set[str]) -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM, *words], capture_output=True, text=True, check=True)
    status, *modules = done.stdout.splitlines()[-1].split()
    assert status == code
    assert not {"rich", "click", "pydantic"} & set(modules)
    prefix = "cloudless.ctl.commands."
    assert {name.removeprefix(prefix) for name in modules if name.startswith(prefix)} == loaded


def test_help_shows_arguments_and_choices_as_they_are_typed(ctl: Ctl) -> None:
    shown = ctl("exec", "--help").out
    assert shown.startswith("Usage: cloudlessctl exec [OPTIONS] REPLICA | workload/NAME -- COMMAND...\n")
    assert "Arguments:" not in shown
    assert "--dry-run [none|client|server]" in ctl("apply", "--help").out
