"""The installer's last lines, for the outcomes of its trials."""

import pytest

from cloudless.agent.cli import way
from cloudless.agent.cli.trial import IMAGE, MODULE, PROCESS
from cloudless.agent.rootless.prerequisites import Unmet


@pytest.mark.parametrize(
    ("failures", "has_consent", "lacks_sandbox", "lines"),
    [
        ({IMAGE: "proot is no sandbox"}, False, False, ["This node runs programs and WebAssembly modules."]),
        (
            {IMAGE: "proot is missing"},
            True,
            False,
            ["This node runs programs and WebAssembly modules.", "It cannot run container images: proot is missing"],
        ),
        (
            {MODULE: "it crashed"},
            True,
            False,
            [
                "This node runs programs and container images.",
                "Images have no sandbox here, so they may read and change all of your files.",
                "It cannot run WebAssembly modules: it crashed",
            ],
        ),
        (
            {PROCESS: "no consent", IMAGE: "no consent"},
            False,
            True,
            ["This node runs WebAssembly modules.", "It cannot run programs: no consent"],
        ),
    ],
)
def test_only_what_was_allowed_is_said_to_have_failed(failures, has_consent, lacks_sandbox, lines):
    outcomes = dict.fromkeys((PROCESS, IMAGE, MODULE), "") | failures
    assert list(way.without_containers(outcomes, has_consent=has_consent, lacks_sandbox=lacks_sandbox)) == lines


def test_all_that_containers_lack_is_one_command():
    lacks = [Unmet("not installed: runc", "sudo apt-get install runc"), Unmet("denied", "allow it: sudo sysctl a=1")]
    assert way.to_add_containers(lacks, installer="sh install") == (
        "To add containers, run: sudo apt-get install runc && sudo sysctl a=1 && sh install --role agent --containers"
    )
    assert "run:" not in way.to_add_containers(
        [*lacks, Unmet("no account", "use another user")], installer="sh install"
    )
