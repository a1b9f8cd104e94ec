"""When a device is kept awake, and when its agent wakes."""

import asyncio
import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cloudless.agent.core import owner
from cloudless.agent.device import Conditions, System
from cloudless.agent.owner import contribution, device_defaults, terms_file, watcher
from cloudless.agent.owner.wakefulness import Wakefulness
from cloudless.agent.paths import JOINED_FILE, JOINED_WITH
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.config import AgentConfig, OwnerConfig
from cloudless.core.spec import RestartPolicyKind, WorkloadType
from cloudless.host import keep_awake
from cloudless.testing.fakes.runtime import FakeRuntime
from cloudless.testing.fakes.supervised import assignment, tell
from cloudless.testing.waiting import eventually


@pytest.mark.parametrize(
    ("joined_with", "device_class", "stated", "expected"),
    [
        (JOINED_WITH, "laptop", {}, True),
        (JOINED_WITH, "desktop", {"dedicated": True}, True),
        (JOINED_WITH, "laptop", {"when_idle": "sleep"}, False),
        (JOINED_WITH, "server", {}, False),
        (b"", "laptop", {}, False),
        (None, "laptop", {}, False),
        (None, "server", {"when_idle": "stay-awake"}, True),
    ],
)
def test_only_new_computers_stay_awake_unasked(tmp_path, joined_with, device_class, stated, expected):
    if joined_with is not None:
        (tmp_path / JOINED_FILE).write_bytes(joined_with)
    defaults = device_defaults.of_device(AgentConfig(data_dir=tmp_path, device_class=device_class))
    terms = owner.with_defaults(owner.Terms(**stated), defaults)
    assert owner.keeps_awake(terms, "mains", worked_at_ms=0, now_ms=0) == expected


def test_a_new_desktop_gets_no_terms_of_a_laptop(tmp_path):
    (tmp_path / JOINED_FILE).write_bytes(JOINED_WITH)
    defaults = device_defaults.of_device(AgentConfig(data_dir=tmp_path, device_class="desktop"))
    assert owner.with_defaults(owner.Terms(), defaults) == owner.Terms(when_idle="stay-awake")


def test_the_device_is_kept_awake_only_while_unfrozen_batch_work_runs_on_mains(tmp_path, monkeypatch):
    held, file = [], tmp_path / "report.json"

    def hold(self, commands):
        held[:] = commands
        return ""

    monkeypatch.setattr(keep_awake.Holder, "hold", hold)
    job = assignment("job-1", policy=RestartPolicyKind.NEVER)
    job = replace(job, spec=replace(job.spec, type=WorkloadType.JOB))

    async def story(node):
        conditions = Conditions(replace(System.here(), root=tmp_path), node.clock, host_report_file=file)
        watch = SimpleNamespace(terms=owner.Terms(when_idle="stay-awake"), learn_wakefulness=str)

        async def is_held(power="mains"):
            file.write_text(json.dumps({"version": 1, "power": power}))
            conditions.refresh()
            await asyncio.sleep(3)
            return held == [keep_awake.marker(tmp_path / "keep-awake")]

        (tmp_path / "keep-awake").touch()
        async with node.agent() as supervisor:
            part = Wakefulness(watch, conditions=conditions, replicas=supervisor, has_items=bool, clock=node.clock)
            task = asyncio.ensure_future(part.run())
            await supervisor.assign(1, [assignment("web-1")])
            assert not await is_held()
            assert not (tmp_path / "keep-awake").exists()
            await supervisor.assign(2, [assignment("web-1"), job])
            assert [await is_held(), await is_held("battery"), await is_held()] == [True, False, True]
            supervisor.freeze("InUse", "")
            assert not await is_held()
            supervisor.thaw()
            assert await is_held()
            node.device.exit("job-1", "main", code=0)
            assert not await is_held()
            await cancel_all([task])

    tell(tmp_path, story)


async def test_the_watch_sleeps_until_a_file_changes(tmp_path, monkeypatch):
    """Its timer never fires here, so only inotify can wake it."""
    waits_s = []

    async def wait(event, timeout_s):
        waits_s.append(timeout_s)
        await event.wait()

    monkeypatch.setattr(watcher, "wait_for_event", wait)
    (tmp_path / "data").mkdir()
    (tmp_path / "data/owner.yaml").symlink_to(tmp_path / "terms.yaml")
    config, clock = AgentConfig(data_dir=tmp_path / "data"), SimpleNamespace(now_ms=int, monotonic_ms=int)
    watch = watcher.OwnerWatch(config, Conditions(replace(System.here(), root=tmp_path), clock), clock)
    await watch.start()
    task = asyncio.ensure_future(watch.run(lambda: None))
    await eventually(lambda: waits_s)
    (tmp_path / "terms.yaml").write_text("share: 0.5")
    await eventually(lambda: watch.limits.share == 0.5)
    assert min(waits_s) >= 5
    terms_file.write_pause(terms_file.pause_file(config), until_ms=2_000)
    await eventually(lambda: watch.verdict.reason == "Paused" and 2 <= waits_s[-1] < 2.1)
    await cancel_all([task])


async def test_the_watch_polls_where_it_gets_no_events(tmp_path):
    config = AgentConfig(data_dir=tmp_path, owner=OwnerConfig(file=tmp_path / "later/owner.yaml"))
    watch = watcher.OwnerWatch(config, Conditions(System.here(), SystemClock()), SystemClock())
    await watch.start()
    task = asyncio.ensure_future(watch.run(lambda: None))
    await asyncio.sleep(0)
    (tmp_path / "later").mkdir()
    config.owner.file.write_text("share: 0.5")
    await eventually(lambda: watch.limits.share == 0.5)
    await cancel_all([task])


def test_the_recorder_sleeps_while_nothing_runs(tmp_path):
    rounds = []

    async def story(node):
        async with node.agent() as supervisor:
            recorder = contribution.ContributionRecorder(
                tmp_path,
                replicas=supervisor,
                runtime=FakeRuntime(node.device),
                clock=node.clock,
                fabric="",
                priority=priority,
            )
            task = asyncio.ensure_future(recorder.run())
            await asyncio.sleep(601.5)
            assert len(rounds) < 60
            await supervisor.assign(1, [assignment("web-1")])
            await asyncio.sleep(2)
            assert [replica.id for replica in contribution.read(tmp_path).replicas] == ["web-1"]
            await cancel_all([task])

    def priority():
        rounds.append(None)
        return ""

    tell(tmp_path, story)
