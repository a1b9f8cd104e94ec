"""Idle storage processes stop, and every kind of work starts them again."""

from __future__ import annotations

import json
import random
import shutil
import socket
import ssl
import time

import pytest

from cloudless.agent.storage.listeners import HTTPS
from cloudless.errors import CloudlessError
from cloudless.testing.freezing import frozen
from cloudless.testing.storage.storage_fabric import storage_fabric

pytestmark = pytest.mark.xdist_group("storage-idle")

BODY = random.Random(0).randbytes(1_500_000)
WRITTEN = "cloudless_storage_holder_written_bytes_total"


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    """Two holders make a quorum of two, so a write needs both."""
    directory, settings = tmp_path_factory.mktemp("storage-idle"), {"storage-idle-timeout": "1s"}
    with storage_fabric(directory, tag="clsi", holders=2, agent_settings=settings) as made:
        s3(made, "create_bucket", retries=8)
        s3(made, "put_object", retries=8, Key="kept", Body=BODY)
        yield made
        for node in made.plans:
            assert "storage.standby_failed" not in made.local.log_file(f"agent-{node}").read_text()


def s3(fabric, operation: str, *, https: bool = False, retries: int = 0, **arguments) -> bytes:
    """Leaves no connection open, which would keep the gateway running."""
    client = fabric.client(https=https, retries={"max_attempts": retries})
    client.meta.events.register("before-send", lambda request, **_: request.headers.update(Connection="close"))
    answer = getattr(client, operation)(Bucket="idle", **arguments)
    return answer["Body"].read() if "Body" in answer else b""


def wait_stopped(fabric) -> None:
    def stopped(node: str) -> bool:
        metrics = fabric.metrics(node)
        names = ("process_running", "session_connected", "map_holders_online")
        return [metrics.get(f"cloudless_storage_{name}") for name in names] == [0, 1, 2]

    fabric.local.wait_for(lambda: all(map(stopped, fabric.plans)), what="the processes to stop", timeout_s=120)


def causes(fabric, node: str) -> list[str]:
    lines = fabric.local.log_file(f"agent-{node}").read_text().splitlines()
    return [json.loads(line)["cause"] for line in lines if '"storage.process_started"' in line and line.endswith("}")]


@pytest.mark.soak
def test_a_read_needs_no_retry(fabric):
    wait_stopped(fabric)
    assert s3(fabric, "get_object", https=True, Key="kept") == BODY


@pytest.mark.soak
def test_https_is_answered_while_the_coordinator_is_silent(fabric):
    wait_stopped(fabric)
    context, coordinator = ssl.create_default_context(cafile=fabric.ca_file), fabric.local.pid("coordinator")
    with frozen(coordinator), socket.create_connection(("127.0.0.1", fabric.port("n1", HTTPS)), 30) as connection:
        context.wrap_socket(connection, server_hostname="localhost").close()


@pytest.mark.soak
def test_a_write_starts_both_holders_whose_counters_continue(fabric):
    wait_stopped(fabric)
    assert fabric.metrics("n2")[WRITTEN] >= len(BODY)
    s3(fabric, "put_object", retries=8, Key="new", Body=BODY[::-1])  # a stalled machine can exceed the connect timeout
    wait_stopped(fabric)
    assert "chunk request" in causes(fabric, "n2")
    metrics = fabric.metrics("n2")
    assert min(metrics[WRITTEN], metrics["cloudless_storage_holder_used_bytes"]) >= 2 * len(BODY)
    assert metrics["cloudless_storage_process_failures_total"] == 0


@pytest.mark.soak
def test_a_scrub_finds_damage_on_a_stopped_holder(fabric):
    wait_stopped(fabric)
    for path in fabric.chunk_files("n2"):
        path.write_bytes(path.read_bytes()[:-1])
    fabric.local.ctl("storage", "scrub")
    copied = 'cloudless_storage_repair_tasks_total{result="copied"}'
    fabric.local.wait_for(lambda: fabric.metrics("n2").get(copied), what="the repair", timeout_s=120)


@pytest.mark.soak
def test_a_removed_directory_is_noticed_and_filled_again(fabric):
    wait_stopped(fabric)
    shutil.rmtree(fabric.data_dir("n2") / "chunks")
    local = fabric.local
    local.wait_for(lambda: "directory is new" in local.ctl("events", "-A").stdout, what="it", retry=(CloudlessError,))
    local.wait_for(lambda: fabric.chunk_files("n2"), what="the repair", timeout_s=120)


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_no_request_is_lost_around_a_stop(fabric):
    rng, starts = random.Random(1), len(causes(fabric, "n2"))
    for number in range(40):
        time.sleep(rng.uniform(1.0, 2.4))  # a process stops 1 to 2 s after its last request
        body = rng.randbytes(3_500_000)
        s3(fabric, "put_object", https=number % 2 == 0, Key="race", Body=body)
        assert s3(fabric, "get_object", Key="race") == body
    assert len(causes(fabric, "n2")) > starts
