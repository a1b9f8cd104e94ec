"""These checks install from the package index, as users do, so they run in the host's network."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.testing.fabric import running_fabric

ROOT = Path(__file__).parents[2]
AGENT = AgentPlan("n1", 1, runtimes=("process",))


class User:
    """Has a home of their own, pipx and uv, and no compiler."""

    def __init__(self, home):
        self.home = home
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("CLOUDLESS_", "XDG_"))}
        (tools := home / "tools").mkdir()
        for name in ("pipx", "uv"):
            (tools / name).symlink_to(Path(sys.executable).with_name(name))
        self.environment = inherited | {
            "HOME": str(home),
            "PATH": f"{home}/.local/bin:{tools}:/usr/bin:/bin",
            "CC": "false",
            "PIP_CONSTRAINT": str(ROOT / "constraints/constraints.txt"),
            "UV_CONSTRAINT": str(ROOT / "constraints/constraints.txt"),
            "UV_CACHE_DIR": str(ROOT / "build/uv"),
            "UV_SYSTEM_CERTS": "1",
            "UV_PYTHON_DOWNLOADS": "never",
        }

    @staticmethod
    def python(series):
        return subprocess.check_output([ROOT / "scripts/python", series], text=True).strip()

    def attempt(self, *command, stdin=""):
        options = {"input": stdin, "capture_output": True, "text": True, "timeout": 280}
        return subprocess.run(command, cwd=self.home, env=self.environment, **options)

    def run(self, *command, stdin=""):
        done = self.attempt(*command, stdin=stdin)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@pytest.fixture(scope="module")
def user(tmp_path_factory):
    return User(tmp_path_factory.mktemp("home"))


@pytest.fixture
def new_user(tmp_path):
    return User(tmp_path)


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """A repository with this tree's files, also those that are not committed."""
    copy = tmp_path_factory.mktemp("checkout")
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!test"]
    for name in filter(None, subprocess.check_output(listing, cwd=ROOT, text=True).split("\0")):
        if os.path.lexists(ROOT / name):
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, copy / name, follow_symlinks=False)
    author = ("-c", "user.name=Test", "-c", "user.email=test@example.org")
    for arguments in (("init", "-q"), ("add", "."), (*author, "commit", "-qm", "Copy the tree")):
        subprocess.run(["git", *arguments], cwd=copy, check=True)
    return copy


@pytest.fixture(scope="module")
def fabric(tmp_path_factory, user):
    directory = tmp_path_factory.mktemp("fabric")
    with running_fabric(directory, tag="ins", agents=[AGENT], with_containerd=False, in_process_ctl=True) as running:
        user.environment["CLOUDLESS_CONFIG"] = str(running.context_file)
        yield running
