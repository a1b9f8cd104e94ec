"""A subsystem is loaded when it is used, and is off, with its reason, while the device denies it."""

import asyncio
import errno
import json
import os
from types import SimpleNamespace

import pytest

from cloudless.agent import paths
from cloudless.agent.cli import doctor, owner
from cloudless.agent.owner.watcher import STATE_FILE
from cloudless.agent.subsystems.on_demand import DiskOnDemand
from cloudless.agent.subsystems.subsystem import RECOVERED_S, Subsystem
from cloudless.agent.volumes.disk import loop
from cloudless.config import AgentConfig, RuntimeConfig
from cloudless.core.model import AssignedVolume
from cloudless.errors import FailedPrecondition
from cloudless.findings import AWAITED_RUNTIME
from cloudless.testing.engines import run_virtual

DENIED = PermissionError(errno.EACCES, "Permission denied", "/sys/x")


def subsystem(*jobs, **options):
    """Returns a subsystem with these jobs, and the list of the reasons that it has reported."""
    reasons = []
    made = Subsystem(
        "some", lambda: SimpleNamespace(jobs=lambda: jobs), changed=lambda: reasons.append(made.why_off), **options
    )
    return made, reasons


def test_a_denied_job_is_reported_and_retried_while_the_others_go_on():
    tries, others = [], []

    async def denied():
        tries.append(asyncio.get_running_loop().time())
        if len(tries) <= 3:
            raise ExceptionGroup("of a task group", [DENIED])
        await asyncio.Event().wait()

    async def other():
        others.append("started")
        await asyncio.Event().wait()

    async def main():
        some, reasons = subsystem(denied, other)
        running = asyncio.create_task(some.run())
        await asyncio.sleep(8)
        assert some.why_off == "[Errno 13] Permission denied: '/sys/x'"
        await asyncio.sleep(RECOVERED_S)
        assert (reasons, others, running.done()) == ([str(DENIED), ""], ["started"], False)
        assert [round(at - tries[0]) for at in tries] == [0, 1, 3, 7]
        running.cancel()

    run_virtual(main)


async def test_a_defect_is_not_taken_for_a_denial():
    async def broken():
        raise KeyError("x")

    with pytest.RaisesGroup(KeyError, flatten_subgroups=True):
        await subsystem(broken)[0].run()


async def test_a_job_whose_clean_up_is_denied_does_not_outlive_the_agent():
    started = asyncio.Event()

    async def job():
        try:
            started.set()
            await asyncio.Event().wait()
        finally:
            raise DENIED

    running = asyncio.create_task(subsystem(job)[0].run())
    await started.wait()
    running.cancel()
    await asyncio.wait([running], timeout=0.5)
    assert running.cancelled()


async def test_it_is_loaded_only_when_used():
    ran = asyncio.Event()

    async def job():
        ran.set()

    some, _ = subsystem(job, until_used=asyncio.Event().wait)
    running = asyncio.create_task(some.run())
    await asyncio.sleep(0.01)
    assert (some.loaded, ran.is_set()) == (None, False)
    assert some.part is some.loaded
    await running
    assert ran.is_set()


async def test_one_that_lacks_a_need_is_never_loaded():
    some, _ = subsystem(needs=[str, lambda: "no cgroups"])
    some.probe()
    await some.run()
    with pytest.raises(FailedPrecondition, match="some is off on this node: no cgroups"):
        some.part.jobs()
    assert (some.loaded, some.why_off) == (None, "no cgroups")


async def test_volumes_that_cannot_be_loaded_do_not_count_as_missing(tmp_path):
    told, can_load = [], False

    def load():
        if not can_load:
            raise ImportError("no module")
        return SimpleNamespace(disk=SimpleNamespace(assign=told.append, scan=lambda: asyncio.sleep(0, ["found"])))

    disk = DiskOnDemand(Subsystem("volumes", load, changed=lambda: None), tmp_path)
    assert await disk.scan() == ()
    (tmp_path / "uid").mkdir()
    disk.assign(volumes := [AssignedVolume("uid")])
    with pytest.raises(OSError, match="no module"):
        await disk.scan()
    can_load = True
    assert (await disk.scan(), told) == (["found"], [volumes])


def test_doctor_names_a_subsystem_that_is_off(tmp_path):
    (tmp_path / paths.SUBSYSTEMS_FILE).write_text(json.dumps({"subsystem.logs": str(DENIED)}))
    config = AgentConfig(data_dir=tmp_path, runtime=RuntimeConfig(names=("process",)))
    (finding,) = (finding for finding in doctor.examine(config) if finding.check == "subsystem.logs")
    assert finding.text == f"the agent's subsystem logs is off: {DENIED}"


def test_the_owner_learns_that_the_agent_waits_for_a_runtime(tmp_path, capsys):
    (tmp_path / paths.SUBSYSTEMS_FILE).write_text(json.dumps({AWAITED_RUNTIME: "containerd: no bridge"}))
    (tmp_path / STATE_FILE).write_text(json.dumps({"pid": os.getpid(), "accepting": True, "sinceMs": 1}))
    assert owner.main(["--data-dir", str(tmp_path), "status"]) == 0
    assert "not accepting work (RuntimeUnavailable" in capsys.readouterr().out
    config = AgentConfig(data_dir=tmp_path, runtime=RuntimeConfig(names=("process",)))
    (finding,) = (finding for finding in doctor.examine(config) if finding.check == AWAITED_RUNTIME)
    assert (finding.level, finding.text.endswith("containerd: no bridge")) == ("problem", True)


def test_a_control_device_that_opens_but_gives_no_loop_device_fails_the_probe(monkeypatch):
    monkeypatch.setattr(loop, "CONTROL", "/dev/null")
    with pytest.raises(OSError, match="/dev/null gives no loop device"):
        loop.probe()
