"""A simulated coordinator that serves the API."""

from __future__ import annotations

import random
from functools import cache
from typing import Any, Final, NoReturn, cast
from unittest import mock

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from cloudless.api.v1 import member_pb2
from cloudless.coordinator import apps, volumes, workloads
from cloudless.coordinator.access.audit.checkpoints import Checkpoints
from cloudless.coordinator.access.audit.recorder import Recorder
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.keyring import Keyring
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.feed import Feed
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.pipeline import Pipeline
from cloudless.coordinator.rpc.server import RpcServer
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.usage.history import UsageHistory
from cloudless.errors import Unavailable
from cloudless.identity.tokens import TokenSigner
from cloudless.release.installation import COORDINATOR
from cloudless.release.staging import Staging
from cloudless.testing.coordinator import coordinator_config
from cloudless.testing.fakes.simnet import SimStream
from cloudless.testing.sim import authority
from cloudless.testing.sim.coordinators import SimCoordinator, SimPeers
from cloudless.testing.sim.networks import VIRTUAL_IPS
from cloudless.testing.sim.served import calls
from cloudless.testing.sim.world import World

_SUBSYSTEMS: Final = (workloads.SUBSYSTEM, volumes.SUBSYSTEM, apps.SUBSYSTEM)


class ServingCoordinator(SimCoordinator):
    pipeline: Pipeline
    backend: Backend

    async def _start_loops(
        self, store: Store[State], hub: SessionHub, directory: Directory, rng: random.Random
    ) -> None:
        config = coordinator_config(
            self.world._scratch / self.name,
            id=self.name,
            network__services=VIRTUAL_IPS,
            notifications__console_url="https://console.invalid",
        )
        recorder = Recorder(store, self.clock, coordinator_id=self.name)
        backend = Backend(
            config,
            store,
            hub,
            authority.fabric().ca,
            _signer(),
            self.clock,
            directory,
            Keyring(config, lambda: store.snapshot.state, _signer().derive),
            peers=cast(Any, self._peers(directory)),
            ready=lambda: True,
            staging=Staging(COORDINATOR),
            usage_history=UsageHistory(config.data_dir, bytes_max=0),
            take_backup=_not_simulated,
            supersede=_not_simulated,
            recovery=_not_simulated,
            worker_steps=_not_simulated,
            audit_recorder=recorder,
            audit_checkpoints=Checkpoints(store, authority.signer(self.name), config.audit, coordinator_id=self.name),
        )
        self.backend = backend
        with mock.patch("cloudless.coordinator.rpc.server.GrpcioServer"):  # it would start gRPC's threads
            server = RpcServer(backend, authority.server_certificate(self.name))
        server._serve_api()
        self.pipeline = server._api_services
        for subsystem in _SUBSYSTEMS:
            with mock.patch.object(random, "Random", return_value=rng):
                loops = subsystem.loops(backend)
            for loop in loops:
                self.spawn(loop.run())
        self.spawn(recorder.run())

    def _ingress_feed(self, store: Store[State]) -> Feed:
        return Feed(
            store, self.clock, lambda: Envelope.of(self.backend.keyring), lambda *to: self.backend.hub.open_channel(*to)
        )

    def _peers(self, directory: Directory) -> SimPeers:
        return _RelayingPeers(self, directory)


class _RelayingPeers(SimPeers):
    def relay(self, coordinator_id: str) -> calls.ClientStream:
        owner = self._owner
        pem = authority.server_certificate(owner.name).current.chain_pem
        head = calls.Head("/cloudless.api.v1.MemberService/RelayChannel", pem)
        opening = dial(owner.world, head, source=owner.name, target=coordinator_id)
        return calls.ClientStream(opening, member_pb2.RelayChannelResponse.FromString)


async def dial(world: World, head: calls.Head, *, source: str, target: str) -> SimStream:
    """Begins a call. Raises Unavailable."""
    return await world.dial(
        source, target, lambda there, stream: calls.serve(cast(ServingCoordinator, there).pipeline, head, stream)
    )


@cache
def _signer() -> TokenSigner:
    return TokenSigner(Ed25519PrivateKey.generate())


def _not_simulated(*_: object) -> NoReturn:
    raise Unavailable("this is not simulated")
