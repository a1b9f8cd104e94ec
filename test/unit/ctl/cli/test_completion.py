"""The completion protocol is stable, because users keep copies of the scripts."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.testing.ctl import Ctl, Outcome


def ask(ctl: Ctl, request: str, line: str = "", current: str = "") -> Outcome:
    ctl.environment |= {"_CLOUDLESSCTL_COMPLETE": request, "COMP_WORDS": f"cloudlessctl {line}", "COMP_CWORD": current}
    return ctl()


@pytest.mark.parametrize(
    ("shell", "line", "current", "expected"),
    [
        ("bash", "rollout hist", "2", "plain,history\n"),
        ("bash", "apply --dry-run ", "3", "plain,none\nplain,client\nplain,server\n"),
        ("bash", "apply --dry-run --wa", "3", "plain,--wait\n"),
        ("bash", "apply -f we", "3", "file,we\n"),
        ("bash", "cluster recover --data-dir /va", "4", "dir,/va\n"),
        ("bash", "apply -f 'unclosed quo", "3", "file,unclosed quo\n"),
        ("zsh", "completion f", "2", "plain\nfish\n_\n"),
        ("zsh", "get --wat", "2", "plain\n--watch\nWatch for changes.\n"),
        ("zsh", "apply -f we", "3", "file\nwe\n_\n"),
        ("fish", "get --wat", "--wat", "plain,--watch\tWatch for changes.\n"),
        ("fish", "config use-context ", "", "plain,test\n"),
        ("fish", "apply -f we", "we", "file,we\n"),
    ],
)
def test_completion_prints_typed_candidates(ctl: Ctl, shell: str, line: str, current: str, expected: str) -> None:
    assert ask(ctl, f"{shell}_complete", line, current) == Outcome(0, expected, "")


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_a_source_request_prints_the_script(ctl: Ctl, shell: str) -> None:
    script = ctl("completion", shell).out
    assert f"_CLOUDLESSCTL_COMPLETE={shell}_complete" in script
    assert ask(ctl, f"{shell}_source").out + "\n" == script


@pytest.mark.parametrize("request_", ["tcsh_complete", "bash", "bash_install"])
def test_an_unknown_request_fails_silently(ctl: Ctl, request_: str) -> None:
    assert ask(ctl, request_) == Outcome(1, "", "")


def test_the_bash_script_completes(ctl: Ctl) -> None:
    call = "COMP_WORDS=(cloudlessctl apply --dry-run ''); COMP_CWORD=3; _cloudlessctl_completion cloudlessctl"
    done = subprocess.run(
        ["bash", "--norc", "-c", f'{ctl("completion", "bash").out}\n{call}; echo "${{COMPREPLY[@]}}"'],
        env=ctl.environment | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"},
        capture_output=True,
        text=True,
    )
    assert (done.stdout, done.stderr) == ("none client server\n", "")
