"""Writes continuously to a fabric of several coordinators, and checks that no write was lost or duplicated.

writers = Writers(fabric)
...                                  # faults, membership changes, backups
writers.wait_for_more()              # the writers still make progress
writers.stop()
writers.check_all_kept(fabric)       # no failed write; every acknowledged one is on every coordinator, once
"""

from __future__ import annotations

import random
import threading
import time
import uuid

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2
from cloudless.ctl.client.client import Client
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError, Unavailable
from cloudless.testing.waiting import until

WRITERS = 6
PAUSE_S = 0.02
WRITE_TIMEOUT_MS = 120_000


class Writers:
    """Threads that write until they are stopped, each with its own CLI client.

    Each write creates a join token with a unique node pattern, which reveals a retry that took effect twice.
    `acknowledged` lists the id and pattern of each created token, in response order. `failed` lists the clients' final
    errors. With `follow`, the clients adopt the addresses that coordinators send, as the CLI does. Otherwise they keep
    those of the fabric's context.
    """

    def __init__(self, fabric: LocalFabric, *, count: int = WRITERS, follow: bool = False) -> None:
        context = contexts.load(fabric.context_file).get()
        self.acknowledged: dict[str, str] = {}
        self.failed: list[CloudlessError] = []
        self.outage = False  # whether all coordinators may be down for longer than a client's timeout
        self._stop = threading.Event()
        self._clients = [
            Client(
                random.sample(context.coordinators, len(context.coordinators)),
                credentials=context.credentials(),
                clock=SystemClock(),
                timeout_ms=WRITE_TIMEOUT_MS,
                new_request_id=lambda: str(uuid.uuid4()),
                on_learnt=(lambda _: None) if follow else None,
            )
            for _ in range(count)
        ]
        self._threads = [
            threading.Thread(target=self._write, args=(number, client), daemon=True)
            for number, client in enumerate(self._clients)
        ]
        for thread in self._threads:
            thread.start()

    def _write(self, number: int, client: Client) -> None:
        run = uuid.uuid4().hex[:8]
        count = 0
        while not self._stop.is_set():
            pattern = f"w{number}-{run}-{count}"
            count += 1
            try:
                answer = client.call(
                    "Token", "CreateToken", control_pb2.CreateTokenRequest(node_pattern=pattern), write=True
                )
            except CloudlessError as error:
                if not (self.outage and isinstance(error, Unavailable)):
                    self.failed.append(error)
                continue
            self.acknowledged[answer.token.id] = pattern
            time.sleep(PAUSE_S)

    def wait_for_more(self, count: int = 30, timeout_s: float = 60.0) -> None:
        """Waits for this many more acknowledged writes. Raises AssertionError on a timeout."""
        enough = len(self.acknowledged) + count
        until(
            lambda: (len(self.acknowledged), self.failed[-1:]),
            lambda seen: seen[0] >= enough,
            what=f"{enough} acknowledged writes",
            timeout_s=timeout_s,
            poll_s=0.01,
        )

    def ask_to_stop(self) -> None:
        """No further writes; returns at once."""
        self._stop.set()

    def stop(self) -> None:
        """Stops writing, and waits for the writes in flight."""
        self._stop.set()
        for thread in self._threads:
            thread.join(WRITE_TIMEOUT_MS / 1000 + 10)
            assert not thread.is_alive()
        for client in self._clients:
            client.close()

    def check_all_kept(self, fabric: LocalFabric, *, hint: str = "", timeout_s: float = 60.0) -> None:
        """Call after `stop`. Asserts that no client gave up, that the running coordinators have the same state, and
        that each has every acknowledged write exactly once. A failure's message starts with `hint`."""
        assert self.failed == [], f"{hint}{len(self.failed)} writes failed: {self.failed[-1]}"
        wait_for_one_state(fabric, timeout_s=timeout_s)
        for name in fabric.coordinators():
            stored = tokens_by_pattern(fabric, name)
            missing = {key for key, pattern in self.acknowledged.items() if key not in stored.get(pattern, ())}
            assert not missing, f"{hint}{len(missing)} acknowledged writes are not on {name}"
            doubled = {pattern: ids for pattern, ids in stored.items() if len(ids) > 1}
            assert not doubled, f"{hint}repeated writes had a second effect on {name}: {doubled}"


def wait_for_one_state(fabric: LocalFabric, *, timeout_s: float = 60.0) -> str:
    """Waits until all running coordinators have the same state at the same index, and returns its hash."""

    def same() -> str:
        said = {(s.applied_index, s.state_hash) for s in map(fabric.status, fabric.coordinators())}
        return said.pop()[1] if len(said) == 1 else ""

    return str(fabric.wait_for(same, what="one state everywhere", timeout_s=timeout_s, retry=(CloudlessError,)))


def tokens_by_pattern(fabric: LocalFabric, coordinator_id: str = "") -> dict[str, list[str]]:
    """The ids of the nodes' join tokens by node pattern, from this coordinator or from the first that answers."""
    found: dict[str, list[str]] = {}
    request = control_pb2.ListTokensRequest(page_size=1000)
    while True:
        answer = fabric.call("TokenService", "ListTokens", request, coordinator_id=coordinator_id)
        for token in (t for t in answer.tokens if not t.coordinator_id):
            found.setdefault(token.node_pattern, []).append(token.id)
        if not answer.next_page_token:
            return found
        request.page_token = answer.next_page_token
