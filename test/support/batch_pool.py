"""A fabric for batches: `server` has containerd, `laptop` is rootless, and `phone` has proot and processes."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing import conda_mirror
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.phones import Phone, phone
from cloudless.testing.rootless import RootlessNode, rootless_node


class Pool(NamedTuple):
    fabric: LocalFabric
    laptop: RootlessNode
    phone: Phone

    def start(self, *arguments: str, **options: Any) -> subprocess.Popen[str]:
        # Tests have no network, and a look-up of a command's program at conda-forge would wait for it.
        environment = {"CONDA_CHANNEL_ALIAS": conda_mirror.DIRECTORY.as_uri(), **os.environ}
        environment["PATH"] = f"{self.fabric.programs}:{environment['PATH']}"  # for a Python of the nodes' series
        environment |= {"CLOUDLESS_CONFIG": str(self.fabric.context_file)} | options.pop("env", {})
        pipes: dict[str, Any] = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        program = self.fabric.programs / "cloudlessctl"
        return subprocess.Popen([program, "map", *arguments], env=environment, text=True, **pipes, **options)

    def map(self, *arguments: str, stdin: str = "", status: int = 0, **options: Any) -> tuple[str, str]:
        done = self.run(*arguments, stdin=stdin, **options)
        assert done.returncode == status, done.stderr
        return done.stdout, done.stderr

    def run(
        self, *arguments: str, stdin: str = "", timeout_s: float = 300, **options: Any
    ) -> subprocess.CompletedProcess[str]:
        with self.start(*arguments, **options) as process:
            try:
                out, said = process.communicate(stdin, timeout=timeout_s)
            finally:  # after a timeout, leaving the block would wait for the batch
                process.kill()
        return subprocess.CompletedProcess(process.args, process.returncode, out, said)


@contextlib.contextmanager
def running_pool(directory: Path) -> Iterator[Pool]:
    """Each node has the label `node` with its name, and the image BOX."""
    require_containerd()
    server = AgentPlan("server", 1, labels={"node": "server"})
    with running_fabric(directory, tag="clmp", agents=[server], in_process_ctl=True) as fabric:
        fabric.start_coordinators(3)
        fabric.refresh_context()
        with rootless_node(fabric, AgentPlan("laptop", 2, labels={"node": "laptop"})) as laptop, phone(fabric) as small:
            fabric.ctl("label", "node", "phone", "node=phone")
            build_image(directory / "box.tar", BOX, cmd=["/bin/sh"])
            fabric.ctl("image", "import", str(directory / "box.tar"))
            yield Pool(fabric, laptop, small)
