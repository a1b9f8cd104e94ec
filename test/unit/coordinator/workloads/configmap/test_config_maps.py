"""Config maps from validation and the log to the node that receives them."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.state.config_maps import ReceivedConfigMaps
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.sessions.config_map_transfer import PART_BYTES
from cloudless.coordinator.workloads.config_maps import state as stored
from cloudless.coordinator.workloads.config_maps.state import DeleteConfigMap, PutConfigMap
from cloudless.coordinator.workloads.core.assignments import assignments_for, may_have_data, nodes_to_notify
from cloudless.core import spec as s
from cloudless.core.model import Assignment, ConfigMapData, Node, NodeState, Replica
from cloudless.core.replacing import replace
from cloudless.errors import Unauthenticated
from cloudless.resources.configmap.model import ConfigMapSpec, validate_config_map
from cloudless.testing.fakes.fabric_model import service
from cloudless.testing.fakes.leased import Coordinator, grants
from cloudless.testing.identity import Fabric

CONF = s.Metadata("web.conf", "team")


class Log:
    def __init__(self) -> None:
        self.state, self.index = State.empty("fabric.example"), 0
        self.told: tuple[str, ...] = ()

    def propose(self, command: c.Command) -> Any:
        self.index += 1
        entry = log_entry.encode(log_entry.Entry(schemas.SCHEMA, "", 1_000 + self.index, "user/alice", command))
        applied = machine.apply(self.state, entry, index=self.index, term=1, strict=True)
        self.told = nodes_to_notify(self.state, applied.state, applied.changes)
        self.state = applied.state
        return applied.result

    def run(self, name: str, node: str, *, namespace: str = "team", volumes: Any = (), **container: Any) -> None:
        spec = replace(service(), volumes=volumes, containers=(replace(service().containers[0], **container),))
        assert self.propose(c.PutWorkload(s.Metadata(name, namespace, {"app": name}), spec)).accepted
        replica = Replica(id=f"{name}-1", workload=name, namespace=namespace, generation=1, node_id=node)
        self.state = self.state.with_node(Node(id=node, state=NodeState.READY)).with_replica(replica)


@pytest.mark.parametrize(
    ("name", "spec", "problem"),
    [
        ("a.b-c." + "d" * 247, ConfigMapSpec(), ""),
        ("d" * 254, ConfigMapSpec(), "is not a valid name"),
        ("a..b", ConfigMapSpec(), "is not a valid name"),
        ("a", ConfigMapSpec({"k": "x" * (2**20 - 1)}), ""),
        ("a", ConfigMapSpec({"k": "\u00e9" * 2**19}), "has 1048577 bytes"),
        ("a", ConfigMapSpec(binary_data={"k": base64.b64encode(bytes(2**20 - 1)).decode()}), ""),
        ("a", ConfigMapSpec(binary_data={"k": "not base64"}), "is not base64"),
        ("a", ConfigMapSpec({"k": ""}, {"k": ""}), "is also in data"),
        ("a", ConfigMapSpec({"..data": ""}), "is not a valid key"),
        ("a", ConfigMapSpec({"a/b": ""}), "is not a valid key"),
    ],
    ids=range(10),
)
def test_validation(name: str, spec: ConfigMapSpec, problem: str) -> None:
    found = [each.message for each in validate_config_map(s.Metadata(name, "team"), spec)]
    assert [problem in message for message in found] == ([True] if problem else [])


def test_immutable_values_change_only_by_deletion() -> None:
    log, final = Log(), ConfigMapSpec({"a": "1"}, immutable=True)
    assert log.propose(PutConfigMap(CONF, final)).accepted
    assert not log.propose(PutConfigMap(CONF, replace(final, data={"a": "2"}))).accepted
    assert not log.propose(PutConfigMap(CONF, replace(final, immutable=False))).accepted
    assert log.propose(PutConfigMap(replace(CONF, labels={"app": "web"}), final)).accepted
    assert log.propose(DeleteConfigMap("team", "web.conf")).accepted
    assert log.propose(PutConfigMap(CONF, ConfigMapSpec({"a": "2"}))).accepted


def test_the_total_is_limited_and_an_update_counts_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored, "TOTAL_BYTES_MAX", 2500)
    log = Log()
    for name, text, accepted in (("a", "x", True), ("b", "x", True), ("c", "x", False), ("b", "y", True)):
        put = PutConfigMap(s.Metadata(name, "team"), ConfigMapSpec({"k": text * 1000}))
        assert log.propose(put).accepted is accepted, name


def test_a_change_reaches_the_nodes_that_use_the_config_map() -> None:
    log, source = Log(), (s.EnvSource(config_map_ref=s.EnvReference("web.conf")),)
    log.run("files", "n1", volumes=(s.Volume("conf", config_map=s.ConfigMapVolume("web.conf")),))
    log.run("variables", "n2", env_from=source)
    log.run("plain", "n3")
    log.run("elsewhere", "n4", namespace="other", env_from=source)
    assert assignments_for(log.state, "n1")[0].config_maps == ()
    log.propose(PutConfigMap(CONF, ConfigMapSpec({"a": "1"})))
    assert log.told == ("n1", "n2")
    given = [assignments_for(log.state, node)[0].config_maps for node in ("n1", "n2", "n3", "n4")]
    assert given == [(ConfigMapData("web.conf", {"a": "1"}),)] * 2 + [()] * 2
    log.propose(DeleteConfigMap("team", "web.conf"))
    assert log.told == ("n1", "n2")


def test_labels_are_assigned_only_where_they_are_read() -> None:
    log = Log()
    log.run("plain", "n1")
    label = s.ValueSource(field_ref=s.FieldReference("metadata.labels['app']"))
    log.run("curious", "n2", env=(s.EnvVar("APP", value_from=label),))
    assert [assignments_for(log.state, node)[0].labels for node in ("n1", "n2")] == [{}, {"app": "curious"}]


def test_a_node_may_read_the_secrets_of_env_from_and_projected_volumes() -> None:
    log = Log()
    sources = (s.EnvSource(secret_ref=s.EnvReference("a")), s.EnvSource(config_map_ref=s.EnvReference("c")))
    volume = s.Volume("all", projected=s.ProjectedVolume(secrets=(s.SecretVolume("b"),)))
    log.run("web", "n1", volumes=(volume,), env_from=sources)
    assert [may_have_data(log.state, "n1", namespace="team", name=name) for name in "abc"] == [True, True, False]


def test_a_session_sends_each_content_once_in_small_parts_and_signs_it(tmp_path: Path) -> None:
    fabric = Fabric(tmp_path)
    coordinator, received = Coordinator(fabric, SystemClock()), ReceivedConfigMaps()
    large, changed = ConfigMapData("large", {"k": "x" * 500_000}), ConfigMapData("large", {"k": "y" * 500_000})

    def send(data: ConfigMapData | None, replicas: int) -> tuple[int, pb.SignedAssignments]:
        used = () if data is None else (data,)
        assignments = tuple(
            Assignment(f"web-{n}", "web", "team", 1, service(), config_maps=used) for n in range(replicas)
        )
        message = coordinator.grant(1, *assignments)
        parts = list(coordinator.granting.config_maps.parts())
        assert all(len(part.data) <= PART_BYTES for part in parts)
        sent_bytes = message.ByteSize() + sum(part.ByteSize() for part in parts)
        for part in parts:
            received.add(part)
        received.complete(message)
        journalled = pb.SignedAssignments.FromString(message.SerializeToString())
        assert grants(fabric).granted(journalled).assignments == assignments
        return sent_bytes // 500_000, journalled

    steps = [(large, 100), (large, 101), (changed, 101), (None, 1), (changed, 2)]
    results = [send(*step) for step in steps]
    assert [copies for copies, _ in results] == [1, 0, 1, 0, 1]
    altered = results[-1][1]
    altered.config_maps[0].data = altered.config_maps[0].data.replace(b"y", b"z", 1)
    with pytest.raises(Unauthenticated, match="team/large does not match"):
        grants(fabric).granted(altered)
