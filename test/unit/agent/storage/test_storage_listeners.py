"""Ports, advertised addresses, lent disk space, and the doctor's view of them."""

from __future__ import annotations

import asyncio
import resource
import subprocess
import sys

import pytest
from structlog.testing import capture_logs

from cloudless.agent.cli.doctor_storage import storage_findings
from cloudless.agent.core.owner import Terms
from cloudless.agent.storage import listeners, sockets, support
from cloudless.agent.storage.child import Child
from cloudless.agent.storage.holder import layout
from cloudless.agent.storage.launcher import NodeFacts, StorageLauncher
from cloudless.config.agent import AgentConfig, StorageConfig
from cloudless.core.overlay.subnets import endpoint
from cloudless.errors import FailedPrecondition
from cloudless.testing.waiting import eventually

GIB = 2**30


def test_a_second_agent_gets_another_port_and_the_doctor_says_so(tmp_path):
    (first_dir := tmp_path / "first").mkdir()
    with listeners.listen(first_dir, listeners.CHUNKS, "127.0.0.1:0") as first:
        address = endpoint(*first.getsockname())
        with listeners.listen(tmp_path, listeners.CHUNKS, address) as second:
            port = second.getsockname()[1]
        assert listeners.remembered_ports(tmp_path)[listeners.CHUNKS] == port != first.getsockname()[1]
    assert not list(storage_findings(AgentConfig(data_dir=first_dir)))
    (finding,) = storage_findings(AgentConfig(data_dir=tmp_path))
    assert f"was taken, so {port} is used" in finding.text


@pytest.mark.parametrize(
    ("host", "configured", "own", "expected"),
    [
        ("::", (), ("192.0.2.1", "2001:db8::1"), ("192.0.2.1:7", "[2001:db8::1]:7")),
        ("0.0.0.0", (), ("192.0.2.1", "2001:db8::1"), ("192.0.2.1:7",)),
        ("::", (), (), ("127.0.0.1:7",)),
        ("192.0.2.9", (), ("192.0.2.1",), ("192.0.2.9:7",)),
        ("::", ("s3.example", "a:443", "::2", "[::3]:9"), (), ("s3.example:7", "a:443", "[::2]:7", "[::3]:9")),
    ],
)
def test_advertised_addresses(host, configured, own, expected):
    assert sockets.advertised((host, 7), configured, own) == expected


@pytest.mark.parametrize(
    ("terms", "phone", "expected"),
    [
        (Terms(), False, 25),
        (Terms(disk_bytes=80 * GIB), False, 10),
        (Terms(disk_bytes=200 * GIB), False, 0),
        (Terms(), True, 0),
        (Terms(namespaces=("home",)), False, 0),
        (Terms(namespaces=("home",), object_disk_bytes=3 * GIB), True, 3),
        (Terms(allow_objects=False, object_disk_bytes=3 * GIB), False, 0),
    ],
)
def test_disk_space_lent_for_objects(terms, phone, expected):
    assert terms.object_bytes(offered_bytes=100 * GIB, phone=phone) == expected * GIB


def test_the_doctor_reports_damage_and_an_unusable_certificate(tmp_path):
    layout.prepare(tmp_path / layout.DIRECTORY, "a.example")
    (tmp_path / layout.DIRECTORY / "damaged" / ("0" * 64)).touch()
    config = AgentConfig(data_dir=tmp_path, storage=StorageConfig(s3_certificate_file=tmp_path / "absent.pem"))
    texts = "\n".join(finding.text for finding in storage_findings(config))
    assert "absent.pem: No such file" in texts
    assert "1 chunk(s)" in texts


async def test_missing_libraries_are_reported(tmp_path, monkeypatch):
    monkeypatch.setattr(support, "missing", lambda: "blake3 is missing")
    launcher = StorageLauncher(AgentConfig(data_dir=tmp_path), boot_id="")
    assert [feature.available for feature in launcher.features(GIB)] == [False, False]
    with pytest.raises(FailedPrecondition, match="blake3 is missing"):
        await launcher.endpoint()


@pytest.mark.slow
async def test_a_process_above_its_memory_limit_is_stopped_and_started_again(tmp_path, monkeypatch):
    children, allocation_limits, stop = asyncio.Queue(), [], Child.stop

    async def stop_when_set_up(child):
        limit = await eventually(
            lambda: resource.prlimit(child.pid, resource.RLIMIT_DATA)[0], lambda limit: limit != resource.RLIM_INFINITY
        )
        allocation_limits.append(limit)
        await stop(child)
        children.put_nowait(child)

    monkeypatch.setattr(Child, "stop", stop_when_set_up)
    monkeypatch.setattr(StorageLauncher, "_orders", lambda *_: None)  # so the process waits, and calls no coordinator
    config = AgentConfig(data_dir=tmp_path, storage=StorageConfig(s3_local_port=0, memory_limit_bytes=2**20))
    launcher, facts = StorageLauncher(config, boot_id=""), NodeFacts(None, (), (), 0, "", False, ())
    launcher.want(True, False)
    with capture_logs() as logs:
        running = asyncio.create_task(launcher.run(lambda: facts))
        first, second = [await asyncio.wait_for(children.get(), 60) for _ in range(2)]
        running.cancel()
        await asyncio.wait([running])
    assert (first.pid != second.pid, await first.ended) == (True, 0)
    assert "storage.memory_limit is 1Mi" in next(e["cause"] for e in logs if e["event"] == "storage.process_failed")
    assert allocation_limits[0] > 2**20


def test_the_agent_imports_none_of_the_storage_libraries():
    program = "import sys, cloudless.agent.main, cloudless.agent.purge, cloudless.agent.cli.doctor; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert "cloudless.agent.storage.launcher" in loaded
    assert not {"aiohttp", "uvloop", "blake3", "anycrc", "pyeclib", "boto3"} & set(loaded)


@pytest.mark.parametrize(("used", "shown"), [(7 * 2**20, "7 MiB"), (3 * GIB // 2, "1.5 GiB")])
def test_the_doctor_does_not_round_a_small_holder_to_empty(tmp_path, used, shown):
    layout.prepare(root := tmp_path / layout.DIRECTORY, "a.example")
    (root / "usage.json").write_text(f"[{used}]")
    *_, finding = storage_findings(AgentConfig(data_dir=tmp_path))
    assert finding.text == f"about {shown} of chunks in {root}"
