"""deployments/install rejects invalid arguments before it changes anything."""

import subprocess
from pathlib import Path

import pytest

INSTALL = Path(__file__).parents[3] / "deployments" / "install"


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("", "--role must be agent or coordinator"),
        ("--role server", "--role must be agent or coordinator"),
        ("--role", "--role needs a value"),
        ("--role agent --purge", "--purge requires --uninstall"),
        ("--uninstall --role agent", "--uninstall removes both roles"),
        ("--rolle agent", "unknown argument --rolle"),
        ("--role agent --advertise vps", "--advertise requires --role coordinator"),
        ("--role coordinator --advertise vps:8443", "without a port"),
        ("--role coordinator --advertise a'/e", "takes a host name"),
        ("--role agent --release r --from w", "cannot be combined with a release"),
        ("--role agent --downgrade", "require a release"),
        ("--role agent --recover nas", "--recover requires --role coordinator"),
        ("--role coordinator --restore f.backup --recover nas --force", "cannot be combined with --join-token-file"),
        ("--role agent --restore f.backup", "--restore requires --role coordinator"),
        ("--role coordinator --restore f.backup --join-token-file t", "cannot be combined with --join-token-file"),
    ],
)
def test_wrong_usage(arguments, words):
    done = subprocess.run([INSTALL, *arguments.split()], capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert words in done.stderr
    assert "usage: install" in done.stderr


def test_help():
    assert subprocess.run([INSTALL, "--help"], capture_output=True, text=True, check=True).stdout.startswith("usage:")
