"""A fabric of one node inside the QEMU guest: containerd and the agent run under their shipped systemd units.

It writes to /etc and /opt and cleans nothing up, because the guest's disk is discarded.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from cloudless.dev import demo
from cloudless.dev.fabric import LocalFabric
from cloudless.dev.image import build_web_image
from cloudless.errors import CloudlessError, DeadlineExceeded
from cloudless.testing import guest_image
from cloudless.testing.ctl import here, items

NAME: Final = "guest"
PAGE: Final = b"a page from the guest\n"
TIMEOUT_S: Final = 400  # an emulated CPU is about ten times slower, and the host may be busy

_SETTINGS: Final = f"""node_name: {NAME}
join_token_file: /etc/cloudless/join.token
runtime: {{names: [containerd, process]}}
"""
# A stall of the emulated CPU must not count as a node failure.
_COORDINATOR: Final = {"session-heartbeat-interval": "10s", "session-silence-misses-min": "12"}


class GuestNode:
    """The node and its coordinator."""

    def __init__(self, directory: Path) -> None:
        assert Path("/etc/systemd/system", guest_image.UNIT).exists(), "this runs only in the guest: make test-hosts"
        self.fabric = LocalFabric(directory, tag="guest", coordinator_settings=_COORDINATOR)

    def start(self) -> None:
        """Returns when the node is ready and has the demo's image."""
        self.fabric.spawn_coordinator()
        Path("/opt/cloudless").mkdir()
        Path("/opt/cloudless/current").symlink_to(sys.prefix)
        shutil.copy(demo.ROOT / "deployments/systemd/cloudless-agent.service", "/etc/systemd/system")
        subprocess.run(["systemctl", "start", "--no-block", "containerd"], check=True)
        archive = self.fabric.directory / "web.tar"
        build_web_image(archive, demo.IMAGE, www={"index.html": PAGE})
        data = self.fabric.coordinator_data()
        self.fabric.wait_for(
            (data / "listen.json").exists, what="the coordinator", timeout_s=TIMEOUT_S, process="coordinator", poll_s=1
        )
        self.ctl("config", "import", str(data / "admin.yaml"))
        token = json.loads(self.ctl("token", "create", "--node", NAME, "--zone", "lab", "-o", "json").stdout)["jwt"]
        Path("/etc/cloudless").mkdir()
        Path("/etc/cloudless/join.token").write_text(token)
        Path("/etc/cloudless/agent.yaml").write_text(_SETTINGS)
        subprocess.run(["systemctl", "start", "cloudless-agent"], check=True)
        self.wait_for(lambda: "containerd.network" in self.features(), "a node that runs containers")
        self.ctl("image", "import", str(archive), "--request-timeout", "5m")

    def ctl(self, *arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return here(self.fabric, *arguments, check=check)

    def wait_for(self, condition: Callable[[], Any], what: str) -> Any:
        """The first true result of `condition`. On a timeout, the error has the replicas and the agent's log."""
        try:
            return self.fabric.wait_for(condition, what=what, timeout_s=TIMEOUT_S, poll_s=3, retry=(CloudlessError,))
        except DeadlineExceeded as error:
            log = subprocess.check_output(["journalctl", "-o", "cat", "-n", "30", "-u", "cloudless-agent"], text=True)
            raise AssertionError(f"{error}\n{self.ctl('get', 'replicas', '-o', 'wide').stdout}\n{log}") from None

    def features(self) -> dict[str, dict[str, Any]]:
        """By name; none before the node is ready."""
        ready = [each["node"] for each in items(self.fabric, "nodes") if each["node"].get("state") == "Ready"]
        return {feature["name"]: feature for node in ready for feature in node["device"]["features"]}

    def apply(self, name: str, containers: list[dict[str, Any]], **spec: Any) -> None:
        """A workload of one replica. Its containers sleep in the demo's image unless they specify otherwise."""
        defaults = {"image": demo.IMAGE, "command": ["/bin/sleep", "9999"]}
        spec |= {"replicas": 1, "containers": [each if "process" in each else defaults | each for each in containers]}
        manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec}
        (file := self.fabric.directory / f"{name}.json").write_text(json.dumps(manifest))
        self.ctl("apply", "-f", str(file))

    def replicas(self, workload: str) -> list[dict[str, Any]]:
        return [replica for replica in items(self.fabric, "replicas") if replica["workload"] == workload]

    def ready(self, workload: str, count: int = 1) -> list[dict[str, Any]]:
        """Waits for `count` ready replicas, and returns them."""

        def found() -> list[dict[str, Any]]:
            ready = [each for each in self.replicas(workload) if each.get("status", {}).get("phase") == "Ready"]
            return ready if len(ready) == count else []

        return list(self.wait_for(found, f"{count} ready replicas of {workload}"))

    def shell(self, workload: str, script: str, *, container: str = "main") -> subprocess.CompletedProcess[str]:
        return self.ctl("exec", f"workload/{workload}", "-c", container, "--", "sh", "-c", script, check=False)

    def run_demo(self) -> list[bytes]:
        """Applies the demo's manifest unchanged, and returns the page of each replica."""
        self.ctl("apply", "-f", str(demo.HERE / "web.yaml"))
        pages = []
        for replica in self.ready(demo.WORKLOAD, demo.REPLICAS):
            with urllib.request.urlopen(f"http://{replica['status']['address']}:8080/", timeout=60) as answer:
                pages.append(answer.read())
        return pages

    def memory_bytes(self, workload: str) -> list[int]:
        """The usage of each replica, as `top` shows it. `top` gives a node 5 s, which a busy guest can miss."""
        answer = self.wait_for(lambda: self.ctl("top", "replicas", "-o", "json"), "an answer to top")
        rows = json.loads(answer.stdout)["items"]
        return [row["memoryBytes"] for row in rows if row["workload"] == workload]
