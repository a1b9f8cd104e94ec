"""Membership changes through the CLI on real processes under writes: growing to five and shrinking to three, replacing
a member that lost its disk, and removing the leader. No write fails, is lost or is applied twice, and all coordinators
end with the same state. A non-member at the member listener is refused and recorded in an event.

CHAOS_ROUNDS sets the rounds of each scenario (one in the gate). CHAOS_SEED selects the affected members.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import random
import shutil
import socket
import ssl
import time
from pathlib import Path

import pytest

from cloudless.api.v1 import raft_pb2
from cloudless.coordinator.main import EXIT_DAMAGED, EXIT_REMOVED
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import DeadlineExceeded
from cloudless.identity.credentials import Credentials
from cloudless.identity.spiffe import COORDINATOR, NODE
from cloudless.testing.fabric import running_fabric
from cloudless.testing.identity import Fabric
from cloudless.testing.load.cluster_writers import Writers
from cloudless.testing.soak import chaos_seed

pytestmark = [pytest.mark.xdist_group("cluster-members"), pytest.mark.timeout(1200)]

ROUNDS = int(os.environ.get("CHAOS_ROUNDS", "1"))
SEED = chaos_seed()
VOTE_S = 60.0  # an idle machine needs 2 s
NUMBERS = itertools.count(4)  # coordinator numbers; ids are never reused


class Operator:
    """An operator who uses only `cloudlessctl cluster`."""

    def __init__(self, fabric: LocalFabric) -> None:
        self.fabric = fabric
        self.rng = random.Random(SEED)
        self.writers = Writers(fabric, count=4, follow=True)

    def ids(self) -> list[str]:
        return sorted(view["coordinator"]["id"] for view in self.status()["coordinators"])

    def status(self) -> dict:
        return json.loads(self.fabric.ctl("cluster", "status", "-o", "json").stdout)

    def roles(self) -> dict[str, str]:
        return {view["coordinator"]["id"]: view.get("role", "") for view in self.status()["coordinators"]}

    def leader(self) -> str:
        return self.fabric.wait_for(lambda: self.status().get("leaderId"), what="a leader", timeout_s=60)

    def follower(self) -> str:
        leader = self.leader()
        return self.rng.choice([name for name in self.ids() if name != leader])

    def add(self) -> str:
        """Adds a coordinator with an unused id, and waits until it is a voter."""
        name = f"c{next(NUMBERS)}"
        began = time.monotonic()
        token = self.fabric.ctl("cluster", "add", name).stdout.strip()
        self.fabric.add_coordinator(name, token=token)
        self.fabric.wait_for(
            lambda: self.roles().get(name) in ("voter", "leader"), what=f"{name} to vote", timeout_s=VOTE_S
        )
        print(f"{name} votes {time.monotonic() - began:.1f} s after `cluster add`")
        self.writers.wait_for_more(10)
        return name

    def remove(self, name: str) -> None:
        assert f"coordinator/{name} removed" in self.fabric.ctl("cluster", "remove", name).stdout
        self.fabric.wait_for(lambda: name not in self.roles(), what=f"{name} to leave the status")
        self.writers.wait_for_more(10)

    def expect_removed(self, name: str) -> None:
        """Checks that the removed coordinator exits and logs the reason, also after a restart."""
        process = self.fabric.coordinator_process(name)
        assert self.fabric.wait_ended(process) == EXIT_REMOVED
        assert last_words(self.fabric, name)["reason"] in ("MemberRemoved", "CoordinatorRemoved")

    def expect_refused_start(self, name: str) -> None:
        process = self.fabric.coordinator_process(name)
        self.fabric.spawn_coordinator(name)
        assert self.fabric.wait_ended(process) == EXIT_REMOVED
        said = last_words(self.fabric, name)
        assert said["reason"] in ("MemberRemoved", "CoordinatorRemoved")
        assert "new id" in said["remedy"]

    def doctor(self) -> list[str]:
        """The doctor's findings, except those about backups, which are all on this machine."""
        findings = json.loads(self.fabric.ctl("cluster", "doctor", "-o", "json", check=False).stdout)
        wrong = (each for each in findings if each["level"] != "ok" and each["check"] != "backups")
        return [f"{each['check']}: {each['text']}" for each in wrong]


def last_words(fabric: LocalFabric, coordinator_id: str) -> dict:
    lines = fabric.log_file(fabric.coordinator_process(coordinator_id)).read_text().splitlines()
    return next(said for line in reversed(lines) if (said := json.loads(line))["event"] == "coordinator.failed")


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    with running_fabric(
        tmp_path_factory.mktemp("members"),
        tag="clmemb",
        agents=(),
        with_containerd=False,
        coordinators=3,
        coordinator_settings={"store-snapshot-entries": "500", "store-segment": "256Ki", "log-format": "json"},
    ) as running:
        yield running


@pytest.fixture
def operator(fabric):
    print(f"CHAOS_SEED={SEED}")
    started = Operator(fabric)
    try:
        started.writers.wait_for_more(10)
        yield started
        started.writers.wait_for_more()
        started.writers.stop()
        started.writers.check_all_kept(fabric, hint=f"seed {SEED}: ")
        with contextlib.suppress(DeadlineExceeded):  # a stalled member is a finding until it answers again
            fabric.wait_for(lambda: started.doctor() == [], what="no finding")
            return
        assert started.doctor() == []
    finally:
        started.writers.ask_to_stop()


def test_member_with_a_lost_disk_is_replaced(operator):
    fabric = operator.fabric
    for _ in range(ROUNDS):
        # c1 is spared, because the join tokens contain its address
        lost = operator.rng.choice([name for name in operator.ids() if name != "c1"])
        process = fabric.coordinator_process(lost)
        fabric.kill_coordinator(lost)
        shutil.rmtree(fabric.coordinator_data(lost))
        operator.writers.wait_for_more()
        # Restarted with its original settings and token, it must not start as a new member.
        fabric.spawn_coordinator(lost)
        assert fabric.wait_ended(process) == EXIT_DAMAGED
        said = last_words(fabric, lost)
        assert said["reason"] == "MemberLostDisk"
        assert "cloudlessctl cluster add" in said["remedy"]
        refused = fabric.ctl("cluster", "add", lost, check=False)
        assert refused.returncode != 0
        assert "an id is used once" in refused.stderr
        assert any(finding.startswith("reachable") for finding in operator.doctor())
        operator.remove(lost)
        operator.add()
        assert len(operator.ids()) == 3


@pytest.mark.soak
def test_cluster_grows_to_five_members_and_shrinks_to_three(operator):
    for _ in range(ROUNDS):
        for _ in range(2):
            operator.add()
        assert len(operator.ids()) == 5
        successor = operator.follower()
        assert (
            f"coordinator/{successor} is the leader"
            in operator.fabric.ctl("cluster", "transfer-leader", successor).stdout
        )
        operator.fabric.wait_for(
            lambda new=successor: operator.leader() == new, what=f"{successor} to be known to lead"
        )
        gone = operator.follower()
        operator.remove(gone)
        operator.expect_removed(gone)
        leader = operator.leader()
        operator.remove(leader)
        operator.expect_removed(leader)
        operator.expect_refused_start(leader)
        assert len(operator.ids()) == 3


def test_member_listener_refusal_is_recorded_as_an_event(fabric, tmp_path):
    """Tries a follower with another member's id, a foreign certificate with the right names, and a node."""
    leader = fabric.leader()
    status = fabric.status(leader)
    some, other = [view.coordinator.id for view in status.coordinators if view.coordinator.id != leader][:2]
    ours = Fabric(fabric.coordinator_data(some) / "ca", trust_domain=status.trust_domain)
    strange = Fabric(tmp_path / "strange", trust_domain=status.trust_domain)
    knock(fabric.address(leader, "member"), ours.member(COORDINATOR, some), claiming=other, folder=tmp_path)
    knock(fabric.address(leader, "member"), strange.member(COORDINATOR, some), claiming=some, folder=tmp_path)
    knock(fabric.address(some, "member"), ours.member(NODE, "n1"), claiming=other, folder=tmp_path)

    wanted = {(leader, "WrongMember"), (leader, "NotTrusted"), (some, "NotACoordinator")}

    def recorded() -> bool:
        answer = fabric.ctl("events", "-A", "--type", "security.member_refused", "-o", "json")
        events = json.loads(answer.stdout)["items"]
        return wanted <= {(e["resource"].removeprefix("coordinator/"), e["metadata"]["reason"]) for e in events}

    fabric.wait_for(recorded, what="the refusals in the events", timeout_s=60)
    assert "security.member_refused" in fabric.ctl("events", "-A").stdout
    fabric.wait_voters([view.coordinator.id for view in status.coordinators])


def knock(address: str, credentials: Credentials, *, claiming: str, folder: Path) -> None:
    """Connects to a member listener with this certificate and claimed id, and waits to be disconnected."""
    chain, key = folder / "knock.pem", folder / "knock.key"
    chain.write_bytes(credentials.chain_pem)
    key.write_bytes(credentials.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(chain, key)
    hello = raft_pb2.MemberHello(protocol=1, protocol_oldest=1, member_id=claiming).SerializeToString()
    host, _, port = address.rpartition(":")
    with (
        contextlib.suppress(OSError),
        socket.create_connection((host, int(port)), timeout=60) as plain,
        context.wrap_socket(plain) as line,
    ):
        line.sendall(len(hello).to_bytes(4, "big") + hello)
        while line.recv(4096):
            pass
