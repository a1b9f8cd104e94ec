"""Runs the git follower's code while its simulated replica runs, with that replica's token."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import grpc

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.api.v1 import app_follower_pb2_grpc, auth_pb2, auth_pb2_grpc
from cloudless.errors import CloudlessError
from cloudless.git_follower import deploy, names
from cloudless.git_follower.api import TIMEOUT_S, Api
from cloudless.git_follower.follower import Poller, _trigger
from cloudless.identity.bearer import AUTHORIZATION_METADATA
from cloudless.identity.channel import error_from_rpc
from cloudless.testing.sim.served.agent import ServingAgent
from cloudless.testing.sim.served.calls import BlockingChannel

_LOOK_S = 3.0


class SimFollower(Api):
    """`channel` takes a client certificate."""

    def __init__(
        self, agents: list[ServingAgent], channel: Callable[[bytes], BlockingChannel], directory: Path
    ) -> None:
        self._agents, self._channel, self._directory = agents, channel, directory
        self._token = ""
        self._look_at_s = 0.0
        self._polled: dict[str, tuple[object, float]] = {}  # by app: its trigger, and when its next poll is due

    def call(self, method: str, request: Any) -> Any:
        stub = app_follower_pb2_grpc.GitFollowerServiceStub(self._channel(b""))  # type: ignore[no-untyped-call]
        metadata = ((AUTHORIZATION_METADATA, f"Bearer {self._token}"),)
        try:
            return getattr(stub, method)(request, timeout=TIMEOUT_S, metadata=metadata)
        except grpc.RpcError as error:
            raise error_from_rpc(error) from None

    def work(self, now_s: float) -> None:
        """Makes the polls that are due."""
        if now_s < self._look_at_s:
            return
        self._look_at_s = now_s + _LOOK_S
        for agent in self._agents:
            for replica_id in list(agent.running()):
                if agent.started[replica_id].sandbox.workload == names.NAME:
                    with suppress(CloudlessError, grpc.RpcError):  # the real one tries again too
                        self._poll(agent, replica_id, now_s)

    def _poll(self, agent: ServingAgent, replica_id: str, now_s: float) -> None:
        tokens = auth_pb2_grpc.ReplicaTokenServiceStub(self._channel(agent.pem))  # type: ignore[no-untyped-call]
        request = auth_pb2.IssueReplicaTokenRequest(replica_id=replica_id)
        self._token = tokens.IssueReplicaToken(request).bearer_token
        for work in self.call("WaitForGitWork", pb.WaitForGitWorkRequest()).work:
            trigger, due_s = self._polled.get(work.app, (None, 0.0))
            if trigger != _trigger(work) or now_s >= due_s:
                delay_s = Poller(self, work, partial(deploy.deploy, self, directory=self._directory)).poll(work)
                self._polled[work.app] = _trigger(work), now_s + delay_s
