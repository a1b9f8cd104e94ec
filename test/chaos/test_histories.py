"""Checks concurrent clients' histories on three real coordinators under leader faults.

The clients write, compare, delete, read and watch while the leader is killed, frozen, partitioned, transferred or
removed. Histories must be linearizable, and resumed watches must have no gaps or duplicates. A write is applied once,
or not at all if it was reported as failed.

Each coordinator has its own network namespace. CHAOS_ROUNDS sets the number of histories for each fault, and CHAOS_SEED
seeds them.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from cloudless.api.v1 import control_pb2
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.checkers.histories import History
from cloudless.testing.checkers.history_clients import Clients
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.freezing import frozen
from cloudless.testing.missing import missing
from cloudless.testing.soak import chaos_seed, variations

pytestmark = [pytest.mark.xdist_group("histories"), pytest.mark.timeout(3000)]

ROUNDS = int(os.environ.get("CHAOS_ROUNDS", "1"))
SEED = chaos_seed()
MEMBERS = 3
AWAY_S = 3.0  # longer than an election takes, and shorter than clients wait
GIVEN_UP_S = 12.0  # longer than a coordinator retries a write


class Places:
    """Maps coordinators to hosts. Hosts are reused, but ids are not."""

    def __init__(self, net: Underlay) -> None:
        self.net = net
        self._of: dict[str, str] = {}

    def __getitem__(self, name: str) -> str:
        if name not in self._of:
            self._of[name] = next(host for host in self.net.names if host not in self._of.values())
        return self._of[name]

    def address(self, name: str) -> str:
        return self.net.address(self[name])

    def enter(self, name: str) -> list[str]:
        return self.net.enter(self[name])

    def leave(self, name: str) -> None:
        del self._of[name]


class Cluster:
    """The faults that can be injected into the coordinators."""

    def __init__(self, fabric: LocalFabric, places: Places) -> None:
        self.fabric = fabric
        self.places = places
        self.rng = random.Random(SEED)
        self._ids = itertools.count(MEMBERS + 1)

    def killed(self, clients: Clients) -> None:
        leader = self.fabric.leader()
        self.fabric.kill_coordinator(leader)
        clients.wait_for_more()
        self.fabric.start_coordinator(leader)
        self.fabric.wait_coordinator(leader)

    def frozen(self, clients: Clients) -> None:
        """Freezes the leader. It resumes after being deposed, with queued client requests."""
        pid = self.fabric.pid(self.fabric.coordinator_process(self.fabric.leader()))
        with frozen(pid):
            time.sleep(AWAY_S)
            clients.wait_for_more()

    def cut_off(self, clients: Clients) -> None:
        """Cuts the leader off from its peers, but not from clients."""
        leader = self.fabric.leader()
        for other in self._others(leader):
            self._cut(leader, other)
            self._cut(other, leader)
        time.sleep(AWAY_S)

    def deaf(self, clients: Clients) -> None:
        leader = self.fabric.leader()
        for other in self._others(leader):
            self._cut(other, leader)
        time.sleep(AWAY_S)

    def mute(self, clients: Clients) -> None:
        leader = self.fabric.leader()
        for other in self._others(leader):
            self._cut(leader, other)
        time.sleep(AWAY_S)

    def apart(self, clients: Clients) -> None:
        """Leaves the cluster leaderless until coordinators report it. Writes that they accepted earlier may or may not
        be applied."""
        for leader in self.fabric.coordinators():
            for other in self._others(leader):
                self._cut(leader, other)
        time.sleep(GIVEN_UP_S)
        self.places.net.heal()

    def transferred(self, clients: Clients) -> None:
        for _ in range(3):
            request = control_pb2.TransferLeadershipRequest(id=self.rng.choice(self._others(self.fabric.leader())))
            with contextlib.suppress(CloudlessError):  # the target may not be ready to take over
                self.fabric.call("ClusterService", "TransferLeadership", request)
            clients.wait_for_more(10)

    def replaced(self, clients: Clients) -> None:
        """Adds a new coordinator, and removes the leader permanently."""
        name, leader = f"c{next(self._ids)}", self.fabric.leader()
        self.fabric.add_coordinator(name)
        self.fabric.wait_voters([*self.fabric.coordinators()], timeout_s=60)
        clients.addresses[name] = self.fabric.address(name)
        del clients.addresses[leader]
        self.fabric.ctl("cluster", "remove", leader)
        self.fabric.wait_ended(self.fabric.coordinator_process(leader))
        self.fabric.refresh_context()
        self.places.leave(leader)

    def heal(self) -> None:
        self.places.net.heal()
        for name in self.fabric.coordinators():
            with contextlib.suppress(OSError, KeyError):
                os.kill(self.fabric.pid(self.fabric.coordinator_process(name)), signal.SIGCONT)

    def _cut(self, source: str, target: str) -> None:
        self.places.net.cut(self.places[source], self.places[target])

    def _others(self, leader: str) -> list[str]:
        return [name for name in self.fabric.coordinators() if name != leader]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if os.geteuid() != 0:
        missing("root is needed for hosts in network namespaces")
    directory: Path = tmp_path_factory.mktemp("histories")
    with Underlay([f"h{number}" for number in range(MEMBERS + 1)]) as net:
        places = Places(net)
        with running_fabric(
            directory,
            tag="clhist",
            agents=(),
            with_containerd=False,
            coordinators=MEMBERS,
            hosts=places,
            coordinator_settings={"store-snapshot-entries": "1000", "store-segment": "256Ki"},
        ) as fabric:
            yield Cluster(fabric, places)


FAULTS: dict[str, Callable[[Cluster, Clients], None]] = {
    "killed": Cluster.killed,
    "frozen": Cluster.frozen,
    "cut off": Cluster.cut_off,
    "deaf": Cluster.deaf,
    "mute": Cluster.mute,
    "apart": Cluster.apart,
    "transferred": Cluster.transferred,
    "replaced": Cluster.replaced,
}


@pytest.mark.parametrize("fault", variations(FAULTS))
def test_client_histories_are_linearizable(cluster: Cluster, fault: str) -> None:
    print(f"CHAOS_SEED={SEED}")
    for _ in range(ROUNDS):
        history = History()
        try:
            with Clients(cluster.fabric, history, cluster.rng) as clients:
                clients.wait_for_more()
                FAULTS[fault](cluster, clients)
                clients.wait_for_more()
                cluster.heal()
                clients.wait_for_more()
        finally:
            cluster.heal()
        for name in cluster.fabric.coordinators():
            cluster.fabric.wait_coordinator(name)
        clients.check()
        print(history.summary())
