"""The durability of objects on real processes: six holders are destroyed, damaged, drained and filled."""

import itertools
import json
import random
import re
import shutil
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
import yaml
from botocore.exceptions import BotoCoreError, ClientError

from cloudless.testing.fixtures.prometheus import running_prometheus
from cloudless.testing.generators.storage_dashboard import STORAGE
from cloudless.testing.storage.storage_fabric import storage_fabric

pytestmark = [pytest.mark.xdist_group("storage-repair"), pytest.mark.timeout(600)]

NODES = [f"n{number}" for number in range(1, 7)]
MARKER = b"the plaintext of a private photo"
MIB = 2**20


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    with storage_fabric(
        tmp_path_factory.mktemp("repair"),
        tag="repair",
        holders=len(NODES),
        agent_settings={"owner-object-disk": "16Mi"},
        coordinator_settings={"repair-urgent-delay": "1s", "repair-delay": "2s", "repair-collection-interval": "3s"},
    ) as running:
        yield running


def body(seed, size):
    """Incompressible, so that the marker would show if it were not encrypted."""
    data = random.Random(seed).randbytes(size)
    return data[: size // 2] + MARKER + data[size // 2 :]


def status(fabric):
    return json.loads(fabric.local.ctl("storage", "status", "-o", "json").stdout)


def wait_for_bucket(fabric, name, **expected):
    seen = {}

    def reached():
        answer = status(fabric)
        seen.update(next((each for each in answer["buckets"] if each["name"] == name), {}), work=answer["work"])
        return answer["current"] and all(seen.get(key) == value for key, value in {"pending": 0, **expected}.items())

    try:
        fabric.local.wait_for(reached, what=f"bucket {name}: {expected}", timeout_s=180)
    except Exception as error:
        raise AssertionError(f"last seen: {seen}") from error


def files(fabric, size):
    """The chunk files of about that size. Each object of these tests has a size of its own."""
    found = []
    for path in (path for node in NODES for path in fabric.chunk_files(node)):
        with suppress(FileNotFoundError):  # collected meanwhile
            found += [path] * (0 < path.stat().st_size - size < 200)
    return found


def settled(fabric, size, count):
    """The files, once there are exactly that many: a slow upload or a move leaves others until a sweep."""

    def exactly():
        found = files(fabric, size)
        if len(found) > count and not status(fabric)["nextCollectionAtMs"]:
            fabric.local.ctl("storage", "collect")
        return found if len(found) == count else None

    return fabric.local.wait_for(exactly, what=f"{count} files of {size} bytes", timeout_s=180)


def store(fabric, bucket, data, *flags):
    """Creates a bucket with one object of one chunk."""
    fabric.local.ctl("bucket", "create", bucket, *flags)
    fabric.client().put_object(Bucket=bucket, Key="key", Body=data)
    wait_for_bucket(fabric, bucket, chunks=1, condition="Healthy")


def read(fabric, bucket, **options):
    return fabric.client(**options).get_object(Bucket=bucket, Key="key")["Body"].read()


def node_of(path):
    return path.parents[2].name


def flip(path):
    with path.open("r+b") as file:
        file.seek(5000)
        byte = file.read(1)[0]
        file.seek(5000)
        file.write(bytes([byte ^ 0x10]))


def test_objects_survive_two_destroyed_holders_and_are_repaired(fabric):
    hot, cold = body(1, 300_000), body(2, 800_000)
    store(fabric, "hot", hot)
    store(fabric, "cold", cold, "--class", "cold")
    wait_for_bucket(fabric, "cold", recoded=1, survives=2)
    assert "survives 2 node losses" in fabric.local.ctl("describe", "bucket", "cold").stdout
    copies, shards = settled(fabric, len(hot), 3), settled(fabric, len(cold) // 4, 6)
    fabric.local.wait_for(lambda: not files(fabric, len(cold)), what="the collection of the copies", timeout_s=180)
    assert sorted(map(node_of, shards)) == NODES
    s3 = fabric.client(retries={"total_max_attempts": 1})

    def read_without(pair):
        for path in pair:
            path.rename(fabric.data_dir(node_of(path)) / path.name)
        try:
            return s3.get_object(Bucket="cold", Key="key")["Body"].read()
        finally:
            for path in pair:
                (fabric.data_dir(node_of(path)) / path.name).rename(path)

    for pair in itertools.combinations(shards, 2):
        # A holder may have reported an earlier pair as lost, and then needs a moment to count it again.
        attempt = partial(read_without, pair)
        assert fabric.local.wait_for(attempt, what=f"a read without {pair}", retry=(ClientError, OSError)) == cold
    wait_for_bucket(fabric, "cold", survives=2)

    victims = [node for node in map(node_of, copies) if node != "n1"][:2]
    for node in victims:
        fabric.kill_node(node)
        shutil.rmtree(fabric.data_dir(node) / "chunks", ignore_errors=True)
    assert (read(fabric, "hot"), read(fabric, "cold")) == (hot, cold)
    fabric.local.wait_for(
        lambda: {each["nodeId"] for each in status(fabric)["holders"] if each["state"] == "Gone"} >= set(victims),
        what="the holders to count as gone",
    )
    wait_for_bucket(fabric, "hot", survives=2)
    wait_for_bucket(fabric, "cold", survives=2, recoded=0)  # four nodes hold copies
    assert len(files(fabric, len(hot))) >= 3
    assert (read(fabric, "hot"), read(fabric, "cold")) == (hot, cold)

    for node in victims:
        fabric.local.start_agent(fabric.plans[node])
    fabric.wait_online(*victims)
    wait_for_bucket(fabric, "cold", survives=2, recoded=1)
    assert read(fabric, "cold") == cold


def test_no_disk_of_a_holder_contains_plaintext(fabric):
    data = body(3, 150_000)
    store(fabric, "private", data)
    assert len(files(fabric, len(data))) >= 3
    fabric.client().put_object(Bucket="private", Key="inline", Body=MARKER)
    for node in NODES:
        for path in fabric.data_dir(node).rglob("*"):
            try:
                assert not path.is_file() or MARKER not in path.read_bytes(), path
            except FileNotFoundError:
                continue  # it was collected meanwhile


def test_a_flipped_bit_is_never_served_and_is_repaired(fabric):
    data = body(4, 123_456)
    store(fabric, "flipped", data)
    copies = settled(fabric, len(data), 3)
    intact = copies[0].read_bytes()[16:]
    for path in copies[:2]:
        flip(path)
    assert read(fabric, "flipped") == data
    fabric.local.ctl("storage", "scrub")

    def replaced():
        return [path.read_bytes()[16:] for path in files(fabric, len(data))] == [intact] * 3

    fabric.local.wait_for(replaced, what="three intact copies", timeout_s=180, retry=(OSError,))
    wait_for_bucket(fabric, "flipped", survives=2)

    store(fabric, "single", data[:100_000], "--replication-factor", "1")
    flip(*settled(fabric, 100_000, 1))
    with pytest.raises((ClientError, BotoCoreError)):
        read(fabric, "single", retries={"total_max_attempts": 1})
    wait_for_bucket(fabric, "single", lost=1, condition="DataLost")
    assert re.search(r"single +DataLost", fabric.local.ctl("storage", "status").stdout)
    assert fabric.local.ctl("storage", "resume").stdout == "collection was not suspended\n"
    doctor = fabric.local.ctl("doctor", check=False)
    assert (doctor.returncode, "bucket single: no node has 1 of its 1 chunk" in doctor.stdout) == (1, True)


def test_a_drain_moves_the_last_copy_that_a_removal_would_lose(fabric):
    data = body(5, 77_777)
    store(fabric, "drained", data, "--replication-factor", "1")
    node = node_of(*settled(fabric, len(data), 1))
    refused = fabric.local.ctl("node", "remove", node, check=False)
    assert refused.returncode != 0
    assert "cannot be read without it" in refused.stderr
    drained = json.loads(fabric.local.ctl("drain", node, "-o", "json").stdout)["nodes"][0]["chunks"]
    assert (drained["moving"], drained["sole"]) == (0, 0)
    assert set(map(node_of, files(fabric, len(data)))) - {node}
    assert read(fabric, "drained") == data
    fabric.local.ctl("uncordon", node)


@pytest.mark.soak
def test_the_dashboard_and_the_alerts_ask_prometheus_for_metrics_that_exist(fabric, tmp_path):
    store(fabric, "watched", body(8, 9000), "--replication-factor", "2")
    groups = yaml.safe_load((Path(__file__).parents[2] / "deployments/prometheus/alerts.yml").read_text())["groups"]
    queries = [rule["expr"] for group in groups if group["name"] == "cloudless-storage" for rule in group["rules"]]
    queries += [query for row in STORAGE.rows.values() for panel in row for query in panel.queries.values()]
    names = {re.sub("_bucket$", "", name) for query in queries for name in re.findall(r"cloudless_\w+", query)}
    job = {"job_name": "cloudless", "scrape_interval": "2s", "static_configs": fabric.local.scrape_targets()}
    (tmp_path / "prometheus.yml").write_text(yaml.safe_dump({"scrape_configs": [job]}))
    with running_prometheus(tmp_path / "prometheus.yml", tmp_path) as prometheus:

        def declared():
            return {each["metric"] for each in prometheus.ask("targets/metadata") or ()}

        survives = 'cloudless_storage_survivable_node_losses{bucket="watched"} == 1'
        fabric.local.wait_for(lambda: prometheus.query(survives), what="the bucket's health")
        fabric.local.wait_for(lambda: prometheus.query("cloudless_s3_requests_total"), what="the gateway's metrics")
        # These have no series until a volume has a schedule.
        assert {name for name in names - declared() if not name.startswith("cloudless_volume_snapshot_")} == set()
        for query in queries:
            prometheus.query(query.replace("$__rate_interval", "5m"))  # raises if it is invalid


@pytest.mark.soak
def test_full_disks_refuse_clearly_and_collection_frees_an_abandoned_upload(fabric):
    fabric.local.ctl("bucket", "create", "full", "--replication-factor", "6")
    s3 = fabric.client(retries={"total_max_attempts": 1})

    def refusal():
        try:
            s3.put_object(Bucket="full", Key="key", Body=body(6, 30 * MIB))
        except ClientError as error:
            return error.response["Error"] if error.response["Error"]["Code"] == "StorageFull" else None
        pytest.fail("more was stored than the holders lend")

    error = fabric.local.wait_for(refusal, what="a refusal", timeout_s=180, retry=(BotoCoreError,))
    assert "DiskFull" in error["Message"]
    assert s3.list_objects_v2(Bucket="full")["KeyCount"] == 0
    fabric.local.ctl("storage", "collect")
    data = body(7, 3 * MIB)
    fabric.local.wait_for(
        lambda: s3.put_object(Bucket="full", Key="key", Body=data),
        what="free space",
        timeout_s=180,
        poll_s=1,
        retry=(ClientError, BotoCoreError),
    )
    assert read(fabric, "full") == data
