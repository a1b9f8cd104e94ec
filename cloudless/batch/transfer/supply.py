"""Supplies the files of a batch while its client runs, and takes results from the nodes that reach this machine."""

from __future__ import annotations

import contextlib
import functools
import secrets
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import CancelledError
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import artifact_pb2
from cloudless.batch.core import artifacts
from cloudless.batch.core.artifacts import Span
from cloudless.batch.files.answers import Answers
from cloudless.batch.files.contents import Catalogue, Content
from cloudless.batch.remote import Remote
from cloudless.batch.transfer import direct
from cloudless.batch.transfer.direct import Answer, Request
from cloudless.batch.transfer.relay import Relay
from cloudless.discovery.source import multicast_source
from cloudless.errors import CloudlessError, FailedPrecondition

_WAIT_MS: Final = 2000
_OFFER_S: Final = 5.0  # half the time for which coordinators keep an offer
_RETRY_S: Final = 0.5
_LACKING_MAX: Final = 256
_VIRTUAL_LINKS: Final = ("docker", "br-", "veth", "virbr", "cloudless")


def own_hosts() -> list[str]:
    """Returns this machine's addresses, those on which other devices are most likely to reach it first."""
    import ifaddr

    found: list[tuple[bool, bool, str]] = []
    with contextlib.suppress(OSError):  # Android denies the list
        for adapter in ifaddr.get_adapters():
            hosts = (address.ip if isinstance(address.ip, str) else address.ip[0] for address in adapter.ips)
            found += ((adapter.nice_name.startswith(_VIRTUAL_LINKS), ":" in host, host) for host in hosts)
    return ["127.0.0.1", multicast_source(), *(host for _, _, host in sorted(found) if host != "::1")]


class Supply:
    """Offers a batch's files to its nodes. Unless it works `on_demand`, the caller stores every file on the
    coordinators. `listens`: nodes may connect. `shared` has the spans of the files that any item may read. Set
    `answers` before `announce`, and call `close` when done."""

    def __init__(self, remote: Remote, catalogue: Catalogue, *, on_demand: bool, listens: bool) -> None:
        self._remote, self.catalogue, self.on_demand, self._listens = remote, catalogue, on_demand, listens
        self._relay = Relay(remote, catalogue)
        self._server: direct.Server | None = None
        self._name = secrets.token_hex(32)  # in place of a certificate, if it does not listen
        self._lacking = deque[str](maxlen=_LACKING_MAX)
        self._is_closed, self._counting = threading.Event(), threading.Lock()
        self._offered_s = 0.0  # by the wall clock, which also counts sleep
        self.shared: dict[Span, None] = {}
        self.answers: Answers
        self._lacks_shared = ""  # the digest of a file for all items that a node waits for in vain

    def add(self, group: str, content: Content) -> Span:
        """Registers content for nodes to fetch, and returns the span that names it."""
        self.catalogue.add(content)
        span = Span.supplied(group, content.size, content.digest)
        if group == artifacts.SHARED_GROUP:
            self.shared[span] = None
        return span

    def store(self, spans: Iterable[Span], *, told: Callable[[int], None], may_exist: bool = False) -> None:
        """Uploads the spans to the coordinators, as `Relay.store` does."""
        self._relay.store(spans, told=told, may_exist=may_exist)

    def hand_over(self, spans: Iterable[Span], *, told: Callable[[int], None]) -> None:
        """Stores the spans, and what nodes have asked for so far, so that items go on without this machine."""
        left = self.answers.left_behind()
        try:
            self.store({**self.shared, **dict.fromkeys(spans)}, told=told, may_exist=True)
        finally:  # a file that has changed keeps no other item from its answers
            for name, data in left.items():
                self._remote.put(name, 0, data)

    def announce(self) -> None:
        """Offers this machine's files, so that nodes can find it, also after it has slept. The workflow must exist."""
        if time.time() < self._offered_s + _OFFER_S:
            return
        is_first = not self._offered_s
        if is_first and self._listens and not self._is_closed.is_set():
            with contextlib.suppress(OSError):  # the coordinators remain
                self._server = direct.Server(direct.open_listener(), self._answer)
        self._offer(wait_ms=0)
        if is_first:
            threading.Thread(target=self._keep_offering, name="supply", daemon=True).start()

    def check(self, *, is_stuck: bool) -> None:
        """Raises the CloudlessError that keeps files from the coordinators. If no node can work, it also raises
        FailedPrecondition for a file that they all wait for in vain."""
        if self._relay.failure is not None:
            raise self._relay.failure
        if is_stuck and self._lacks_shared and self.catalogue.find(self._lacks_shared) is None:
            changed = self.catalogue.changed([self._lacks_shared]) or "a file or package for all items"
            what = f"{changed} has changed since the batch began, and no node has it as it was"
            raise FailedPrecondition(what, reason="BatchEnded", remedy="repeat the command; it runs what is missing")

    def close(self) -> None:
        """Stops offering files, and closes the relay and the direct server."""
        self._is_closed.set()
        self._relay.close()
        if self._server is not None:
            self._server.close()

    def _keep_offering(self) -> None:
        """Repeats the offer until the supply is closed or cancelled, pausing after API errors."""
        while not self._is_closed.is_set():
            try:
                self._offer(wait_ms=_WAIT_MS)
            except CloudlessError:
                self._is_closed.wait(_RETRY_S)
            except CancelledError:  # with the task of an asynchronous client
                return
            except Exception:  # after the batch, the caller may close its connection under this call
                if not self._is_closed.is_set():
                    raise

    def _offer(self, *, wait_ms: int) -> None:
        """Sends one offer with this machine's current addresses, and starts to relay the parts that nodes want."""
        remote, server = self._remote, self._server
        offer = server.offer(own_hosts()) if server else artifact_pb2.DirectOffer(certificate=self._name)
        offer.lacking.extend(digest for digest in list(self._lacking) if self.catalogue.find(digest) is None)
        request = artifact_pb2.OfferArtifactsRequest(
            namespace=remote.namespace, workflow=remote.workflow, offer=offer, wait_ms=wait_ms
        )
        began_s = time.time()
        response = remote.call(rpc.OfferArtifacts, request)
        if not response.has_questions:
            what = "the fabric's release is too old for the batches of this client"
            raise FailedPrecondition(what, reason="UpgradeRequired", remedy="run `cloudlessctl upgrade`")
        self._offered_s = began_s
        if server is not None:
            server.offered()
        for wish in response.wanted:
            group, _, digest = wish.name.partition("/")
            if wish.question and group == artifacts.ANSWER_GROUP:
                self._relay.answer(wish.name, functools.partial(self.answers.answer, wish.question, is_own=wish.is_own))
            elif (content := self.catalogue.find(digest)) is not None:
                self._relay.want(Span.supplied(group, content.size, digest), wish.part)
            elif digest not in self._lacking:
                self._lacking.append(digest)
                self._lacks_shared = digest if group == artifacts.SHARED_GROUP else self._lacks_shared

    def _answer(self, request: Request, data: bytes) -> tuple[Answer, bytes]:
        """Serves a node's direct request: answers a question, stores a part of a result, or returns a part of a file.
        Runs in a thread."""
        inbox, traffic = self._remote.inbox, self._remote.traffic
        if request.question:
            told = self.answers.answer(request.question, is_own=request.is_own)
            return (Answer.SOON, b"") if told is None else (Answer.OK, told)
        if data:
            if inbox is None or not inbox.put(request.name, request.part, data):
                return Answer.NO, b""
            with self._counting:
                traffic.received_directly += len(data)
            return Answer.OK, b""
        if (part := self.catalogue.part(request.name.partition("/")[2], request.part)) is None:
            return Answer.NO, b""
        with self._counting:
            traffic.sent_directly += len(part)
        return Answer.OK, part
