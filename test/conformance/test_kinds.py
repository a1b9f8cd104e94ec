"""Runs every registered resource kind through storage, gRPC, HTTP and the CLI, against a real coordinator.

A kind provides test/unit/coordinator/SUBSYSTEM/KIND/sample.yaml with two documents: a resource, and an update of it.
"""

from __future__ import annotations

import asyncio
import importlib
import json
from collections.abc import AsyncIterator
from contextlib import closing
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc.aio
import pytest
import yaml
from google.protobuf.json_format import MessageToDict
from google.protobuf.message_factory import GetMessageClass
from structlog.testing import capture_logs

from cloudless.api.v1 import log_pb2
from cloudless.coordinator.core import schemas, subsystems
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.fsm import snapshot
from cloudless.coordinator.rpc.method import READ, WRITE
from cloudless.core import replacing
from cloudless.core.model import Role
from cloudless.deploy.requests import put_request
from cloudless.manifest import Source, parse
from cloudless.resources import KINDS, Kind
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator
from cloudless.testing.ctl import here
from cloudless.testing.waiting import eventually

SAMPLES = Path(__file__).parents[1] / "unit" / "coordinator"
MORE_GOLDEN_LOGS = {
    "App": ("image_digests",),
    "Secret": ("secret_versions", "master_keys"),
    "Service": ("node_ports",),
    "ServiceAccount": ("console_sessions",),
    "Volume": ("thin_volumes",),
    "VolumeSnapshot": ("snapshot_imports", "standbys", "kinds.snapshotschedules", "schema_18", "read_back", "uploads"),
}
# Released without a watch RPC. The store's watch, which such an RPC would read, is tested for every kind.
WITHOUT_WATCH_RPC = {"Policy", "Secret"}


class Subject:
    """A kind's declarations, its sample, and its standard requests."""

    def __init__(self, kind: Kind) -> None:
        self.kind = kind
        with_tables = (module for module in subsystems.load("state") if hasattr(module, "TABLE"))
        # The first declares the table; later ones import it.
        self.declared = next(module for module in with_tables if module.TABLE.kind == kind.singular)
        self.table = self.declared.TABLE
        servicers = importlib.import_module(f"{self.declared.__package__}.api").SERVICERS
        self.methods = {method.name: (each.service, method) for each in servicers for method in each.methods}
        sample = next(SAMPLES.glob(f"*/{kind.singular}/sample.yaml"), None)
        assert sample, f"the kind {kind.name} has no sample: write {SAMPLES}/SUBSYSTEM/{kind.singular}/sample.yaml"
        self.texts = [yaml.safe_dump(document) for document in yaml.safe_load_all(sample.read_text())]
        self.first, self.second = map(self._parsed, self.texts)
        assert self.first.key == self.second.key
        self.namespace, self.name = self.key = self.first.key

    def _parsed(self, text: str) -> Any:
        parsed = parse([Source("sample.yaml", text.encode())])
        assert parsed.problems == ()
        (document,) = parsed.documents
        assert document.kind is self.kind
        return document

    def rpc(self, verb: str) -> Any:
        name = verb + (self.kind.plural_name if verb in ("List", "Watch") else self.kind.name)
        return self.methods[name][0].methods_by_name[name]

    def request(self, verb: str, **fields: Any) -> Any:
        """Sets each field in the request's `options` if it has them there."""
        request = GetMessageClass(self.rpc(verb).input_type)()
        for name, value in fields.items():
            setattr(request if hasattr(request, name) else request.options, name, value)
        return request

    def put(self, document: Any, **fields: Any) -> Any:
        request = self.request("Put", **fields)
        request.MergeFrom(put_request(document))
        return request

    def named(self, verb: str) -> Any:
        return self.request(verb, name=self.name, **({"namespace": self.namespace} if self.namespace else {}))

    def call(self, channel: grpc.aio.Channel, request: Any) -> Any:
        name = request.DESCRIPTOR.name.removesuffix("Request")
        service = self.methods[name][0]
        rpc = service.methods_by_name[name]
        make = channel.unary_stream if rpc.server_streaming else channel.unary_unary
        path, response = f"/{service.full_name}/{name}", GetMessageClass(rpc.output_type)
        return make(path, type(request).SerializeToString, response.FromString)(request, timeout=60)

    def record(self, response: Any) -> Any:
        """Without its status, which controllers change at any time."""
        record = deepcopy(getattr(response, self.kind.singular))
        if "status" in record.DESCRIPTOR.fields_by_name:
            record.ClearField("status")
        return record

    def stored(self, coordinator: RunningCoordinator) -> Any:
        return coordinator.state.table(self.table.record).get(self.key)


@pytest.fixture(params=KINDS, ids=lambda kind: kind.singular)
def subject(request: pytest.FixtureRequest) -> Subject:
    return Subject(request.param)


@pytest.fixture
async def coordinator(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as running:
        yield running


@pytest.fixture
async def channel(coordinator: RunningCoordinator) -> AsyncIterator[grpc.aio.Channel]:
    async with coordinator.channel() as opened:
        yield opened


def test_declarations(subject: Subject) -> None:
    assert subject.table.kind == subject.kind.singular
    assert all(declared.since <= schemas.SCHEMA for declared in subject.declared.COMMANDS), "raise schemas.SCHEMA"
    for verb, consistency in {"Put": WRITE, "Delete": WRITE, "Get": READ, "List": READ}.items():
        assert subject.methods[subject.rpc(verb).name][1].consistency is consistency, verb
    has_watch = f"Watch{subject.kind.plural_name}" in subject.methods
    assert has_watch is (subject.kind.name not in WITHOUT_WATCH_RPC)
    logs = (f"kinds.{subject.kind.plural}", *MORE_GOLDEN_LOGS.get(subject.kind.name, ()))
    golden = [each for log in logs for each in importlib.import_module(f"cloudless.testing.golden.{log}").commands()]
    assert {type(command) for _, command in golden} >= {declared.cls for declared in subject.declared.COMMANDS}


async def test_put_get_delete(subject: Subject, coordinator: RunningCoordinator, channel: grpc.aio.Channel) -> None:
    s = subject
    assert (await s.call(channel, s.put(s.first, dry_run=True))).changed == "created"
    assert (await failure_of(s.call(channel, s.named("Get")))).code == "not_found"

    puts = [await s.call(channel, s.put(document)) for document in (s.first, s.first, s.second)]
    assert [put.changed for put in puts] == ["created", "unchanged", "updated"]
    created, unchanged, updated = map(s.record, puts)
    assert 0 < created.revision == unchanged.revision < updated.revision
    assert 0 < created.created_at_ms == updated.created_at_ms
    assert (updated.metadata.namespace, updated.metadata.name) == s.key
    assert s.record(await s.call(channel, s.named("Get"))) == updated
    if hasattr(s.request("Put"), "expected_revision"):
        stale = s.put(s.first, expected_revision=created.revision)
        assert (await failure_of(s.call(channel, stale))).reason == "RevisionMismatch"
    misnamed = s.put(_with_metadata(s.first, name="Not a name"))
    assert (await failure_of(s.call(channel, misnamed))).code == "invalid_argument"

    assert s.stored(coordinator) is not None
    await s.call(channel, s.named("Delete"))
    assert s.stored(coordinator) is None
    for verb in ("Get", "Delete"):
        assert (await failure_of(s.call(channel, s.named(verb)))).code == "not_found"


async def test_list(subject: Subject, channel: grpc.aio.Channel) -> None:
    s = subject
    for name, group in (("ccc", "listed"), ("aaa", "listed"), ("ddd", "other"), ("bbb", "listed")):
        copy = s._parsed(s.texts[0].replace("sample.test", f"{name}.test"))  # a host and path has one ingress
        await s.call(channel, s.put(_with_metadata(copy, name=name, labels={"group": group})))

    async def page(**fields: Any) -> tuple[list[str], str]:
        response = await s.call(channel, s.request("List", label_selector="group=listed", **fields))
        return [record.metadata.name for record in getattr(response, s.kind.plural)], response.next_page_token

    names, token = await page(namespace=s.namespace, page_size=2)
    assert names == ["aaa", "bbb"]
    assert await page(namespace=s.namespace, page_size=2, page_token=token) == (["ccc"], "")
    assert await page(all_namespaces=True) == (["aaa", "bbb", "ccc"], "")
    if s.namespace:
        assert await page(namespace="elsewhere") == ([], "")


async def test_watch(subject: Subject, coordinator: RunningCoordinator, channel: grpc.aio.Channel) -> None:
    s = subject
    await s.call(channel, s.put(s.first))
    stream = None
    if s.kind.name not in WITHOUT_WATCH_RPC:
        stream = s.call(channel, s.request("Watch", namespace=s.namespace))
        assert (seen := s.record(await stream.read())).metadata.name == s.name
        assert (await stream.read()).synced
    with closing(coordinator.store.watch(coordinator.store.snapshot.index)) as batches:
        updated = s.record(await s.call(channel, s.put(s.second)))
        await s.call(channel, s.named("Delete"))
        changes: list[Change] = []
        async with asyncio.timeout(60):
            while len(changes) < 2:
                changes += [each for each in (await anext(batches)).changes if each.kind == s.kind.singular]
    assert changes == [Change(s.kind.singular, s.name, s.namespace, deleted) for deleted in (False, True)]
    if stream is not None:

        async def next_change(known: Any) -> Any:
            """Passes over the events that report only a new status."""
            while s.record(event := await stream.read()) == known:
                pass
            return event

        assert s.record(await next_change(seen)) == updated
        assert (await next_change(updated)).deleted_name == s.name
        stream.cancel()


async def test_access(subject: Subject, coordinator: RunningCoordinator, channel: grpc.aio.Channel) -> None:
    s = subject
    await s.call(channel, s.put(s.first))
    async with coordinator.channel(await coordinator.user("viewer", (Role.VIEWER, "*"))) as viewer:
        for request in (s.put(s.second), s.named("Delete")):
            assert (await failure_of(s.call(viewer, request))).reason == "RoleRequired"
    if s.namespace:
        async with coordinator.channel(await coordinator.user("outsider", (Role.ADMIN, "elsewhere"))) as outsider:
            for request in (s.put(s.second), s.named("Get"), s.request("List"), s.named("Delete")):
                assert (await failure_of(s.call(outsider, request))).reason == "RoleRequired"
            assert not getattr(await s.call(outsider, s.request("List", all_namespaces=True)), s.kind.plural)


async def test_snapshot(subject: Subject, tmp_path: Path) -> None:
    s = subject
    async with (
        running_coordinator(tmp_path, store__snapshot_entries=1) as coordinator,
        coordinator.channel() as channel,
    ):
        record = s.record(await s.call(channel, s.put(s.first)))
        state = coordinator.state
        data = snapshot.encode(state, index=1, term=1)
        written = log_pb2.StateSnapshot.FromString(data)
        assert len(getattr(written, s.table.field)) == len(state.table(s.table.record))
        assert written.schema >= s.table.since, "a version without this kind must reject the snapshot"
        assert snapshot.decode(data)[0] == state
        writer = coordinator.store._snapshot_writer
        await eventually(
            lambda: writer.stored_index, lambda seen: seen >= record.revision, what="a stored snapshot with the record"
        )
    async with running_coordinator(tmp_path) as restarted, restarted.channel() as channel:
        assert s.record(await s.call(channel, s.named("Get"))) == record


async def test_http(subject: Subject, coordinator: RunningCoordinator) -> None:
    s = subject
    collection, one = f"/v1/{s.kind.plural}", f"/v1/{s.kind.plural}/{s.name}"
    async with coordinator.http() as client:

        async def send(verb: str, path: str, status: int = 200, **options: Any) -> Any:
            async with client.request(verb, path, **options) as response:
                assert response.status == status, await response.text()
                return await response.json()

        put = await send("PUT", one, json=MessageToDict(s.put(s.first)))
        record = _without_status(put[s.kind.singular])
        assert (put["changed"], record["metadata"]["name"]) == ("created", s.name)
        assert s.stored(coordinator) is not None
        assert _without_status((await send("GET", one))[s.kind.singular]) == record
        assert record in map(_without_status, (await send("GET", collection))[s.kind.plural])
        if s.kind.name not in WITHOUT_WATCH_RPC:
            async with client.get(f"{collection}:watch") as stream:
                assert _without_status(json.loads(await stream.content.readline())[s.kind.singular]) == record
        await send("DELETE", one)
        assert (await send("GET", one, 404))["error"]["code"] == "not_found"


async def test_cli(subject: Subject, coordinator: RunningCoordinator, tmp_path: Path) -> None:
    s, singular, plural = subject, subject.kind.singular, subject.kind.plural
    first, second = tmp_path / "first.yaml", tmp_path / "second.yaml"
    first.write_text(s.texts[0])
    second.write_text(s.texts[1])

    async def ctl(*arguments: str, code: int = 0) -> str:
        fabric = SimpleNamespace(context_file=coordinator.admin_context)
        with capture_logs():  # the coordinator shares this process's stdout
            done = await asyncio.to_thread(here, fabric, *arguments, check=False)
        assert done.returncode == code, done
        return done.stdout

    for path, changed in ((first, "created"), (first, "unchanged"), (second, "configured")):
        assert await ctl("apply", "-f", str(path)) == f"{singular}/{s.name} {changed}\n"
    assert s.stored(coordinator) is not None
    header, *rows = [line.split() for line in (await ctl("get", plural)).splitlines()]
    assert s.name in [row[header.index("NAME")] for row in rows]
    (shown,) = json.loads(await ctl("get", singular, s.name, "-o", "json"))["items"]
    assert (shown["kind"], shown["metadata"]["name"]) == (s.kind.name, s.name)
    assert s.name in await ctl("describe", singular, s.name)
    assert "metadata" in await ctl("explain", singular)
    assert await ctl("delete", singular, s.name) == f"{singular}/{s.name} deleted\n"
    assert s.stored(coordinator) is None
    await ctl("get", singular, s.name, code=3)


def _without_status(record: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in record.items() if name != "status"}


def _with_metadata(document: Any, **changes: Any) -> Any:
    return replace(document, metadata=replacing.replace(document.metadata, **changes))
