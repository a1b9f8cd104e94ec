"""Runtime classes in real containers: crun confines as runc does, and a class that the device lacks is refused.

crun does not work with a hybrid cgroup mount. This file therefore runs itself as a program, in a mount namespace
without one.
"""

import asyncio
import dataclasses
import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.runtime_api import ContainerState, ExecRequest, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import Container, SecurityContext, WorkloadSpec
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import BOX, ContainerdMachine
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-recovery")]

UNIFIED = "/sys/fs/cgroup/unified"
SHOW = "grep -E '^(CapEff|CapBnd|NoNewPrivs|Seccomp):' /proc/self/status; sleep 100"


async def try_classes(place, archive):
    runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock())
    await runtime.start()
    found = {}
    try:
        await runtime.import_image(archive)
        _, features = await runtime.describe()
        found["features"] = {feature.name: dataclasses.asdict(feature) for feature in features}
        for name in ("runc", "crun", "kata"):
            context = SecurityContext(runtime_class_name=name)
            container = Container("main", BOX, command=("/bin/sh", "-c", SHOW), security_context=context)
            sandbox = Sandbox(name, "default", "web", 1, WorkloadSpec(containers=(container,)))
            await runtime.ensure_sandbox(sandbox)
            try:
                await runtime.start_container(sandbox, container, attempt=0)
                found[name] = await look(runtime, name)
            except CloudlessError as error:
                found[name] = [error.reason, error.message]
            await runtime.remove_sandbox(name)
    finally:
        await runtime.close()
        await place.purge()
    found["leftovers"] = [left for left in place.leftovers() if not left.startswith(f"cgroup {UNIFIED}/")]
    return found


async def look(runtime, replica):
    """The privileges of the container's process and of an exec."""
    session = await runtime.exec(ExecRequest(replica, "main", ("/bin/sh", "-c", SHOW.partition(";")[0])))
    try:
        by_exec = b"".join([data async for _, data in session.output()]).decode()
    finally:
        await session.close()
    log = runtime.log_path(replica, "main")
    await eventually(lambda: log.read_text().count("\n"), lambda count: count >= by_exec.count("\n"))
    (view,) = await runtime.list()
    return [view.containers[0].state is ContainerState.RUNNING, log.read_text(), by_exec]


def main(directory):
    machine = ContainerdMachine(Path(directory))
    machine.start()
    try:
        found = asyncio.run(try_classes(machine.agent(Path(directory) / "agent"), machine.box_archive))
    finally:
        machine.stop()
    (Path(directory) / "found.json").write_text(json.dumps(found))


@pytest.fixture(scope="module")
def found(tmp_path_factory):
    require_containerd()
    assert shutil.which("crun"), "crun is not installed; .ci/run says which packages the tests need"
    directory = tmp_path_factory.mktemp("classes")
    # crun would write into the host's directory under the mount, so another mount covers it
    instead = f"umount {UNIFIED} && mount -t tmpfs none {UNIFIED}"
    script = f'if mountpoint -q {UNIFIED}; then {instead}; fi; exec "$@"'
    done = subprocess.run(
        ["unshare", "-m", "sh", "-c", script, "sh", sys.executable, __file__, str(directory)],
        capture_output=True,
        text=True,
        timeout=90,
        check=False,
    )
    assert done.returncode == 0, done.stderr[-2000:]
    return json.loads((directory / "found.json").read_text())


def test_crun_confines_as_runc_does(found):
    running, own, by_exec = found["crun"]
    assert running
    assert found["crun"] == found["runc"]
    assert own == by_exec
    assert "NoNewPrivs:\t1" in own
    assert "Seccomp:\t2" in own


def test_missing_runtime_class_is_refused_with_the_node_reason(found):
    reason, message = found["kata"]
    assert reason == "FeatureMissing"
    feature = found["features"]["containerd.runtime-class-kata"]
    assert not feature["available"]
    assert feature["detail"] in message
    assert found["features"]["containerd.runtime-class-crun"]["available"]


def test_cleanup_leaves_no_resources(found):
    assert found["leftovers"] == []


if __name__ == "__main__":
    main(sys.argv[1])
