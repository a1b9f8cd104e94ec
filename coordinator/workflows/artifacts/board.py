"""Holds the offers and requests for direct transfers that the client and the nodes of a batch exchange.

It is kept in memory on every coordinator, and its authors repeat it, so a restart or a lost copy does no harm.
"""

import asyncio
import contextlib
import copy
import itertools
import re
from dataclasses import dataclass, field
from typing import Final

from cloudless.aio.clock import Clock
from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.batch.core import facts
from cloudless.errors import InvalidArgument

CLIENT_MS: Final = 10_000  # for which an offer counts
NODE_MS: Final = 30_000
WANTED_MS: Final = 5000
WAIT_MS_MAX: Final = 5000
SHOWN_MAX: Final = 8  # clients, and nodes
_OFFERS_MAX: Final = 64  # of each kind
_WANTED_MAX: Final = 4096
_OFFER_BYTES_MAX: Final = 16 * 2**10
_CERTIFICATE: Final = re.compile(r"[0-9a-f]{64}")


@dataclass(slots=True)
class _Batch:
    """Holds one batch's offers and wanted parts, each with the time at which it expires."""

    clients: dict[str, tuple[int, pb.DirectOffer]] = field(default_factory=dict)  # by certificate
    nodes: dict[str, tuple[int, pb.DirectOffer]] = field(default_factory=dict)
    wanted: dict[tuple[str, int], tuple[int, pb.WantedPart]] = field(default_factory=dict)
    is_wanted: asyncio.Event = field(default_factory=asyncio.Event)
    until_ms: int = 0


def _with_token(offer: pb.DirectOffer, *, is_own: bool) -> pb.DirectOffer:
    shown = copy.copy(offer)
    shown.token, shown.own_token = (is_own and offer.own_token) or offer.token, ""
    return shown


class Board:
    """Tracks offers and wanted parts for each batch, which is identified by the scope of its artifacts."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._batches: dict[str, _Batch] = {}

    def note_offer(self, scope: str, offer: pb.DirectOffer) -> None:
        """Stores or renews the offer of a client or a node. Raises InvalidArgument."""
        is_valid = _CERTIFICATE.fullmatch(offer.certificate) and 0 <= offer.port < 2**16
        if not is_valid or offer.ByteSize() > _OFFER_BYTES_MAX:
            raise InvalidArgument("an offer has a certificate's SHA-256, a port, and at most 16 KiB", reason="BadValue")
        batch, now_ms = self._batch(scope), self._clock.monotonic_ms()
        offers, key = (batch.nodes, offer.node) if offer.node else (batch.clients, offer.certificate)
        if key in offers or len(offers) < _OFFERS_MAX:
            offers[key] = now_ms + (NODE_MS if offer.node else CLIENT_MS), offer

    def offers(self, scope: str, *, node: str, is_own: bool = False) -> list[pb.DirectOffer]:
        """Returns the latest clients, with the token for this node, and the other nodes that have been there for
        longest."""
        batch = self._batch(scope)
        clients = [_with_token(offer, is_own=is_own) for _, offer in batch.clients.values()][-SHOWN_MAX:]
        others = (offer for _, offer in batch.nodes.values() if offer.node != node)
        return [*clients, *itertools.islice(others, SHOWN_MAX)]

    def note_wanted(self, scope: str, get: pb.GetArtifactRequest) -> None:
        """Records for a limited time that a part is wanted and wakes the clients, if the batch has any."""
        batch = self._batch(scope)
        if batch.clients and len(batch.wanted) < _WANTED_MAX and len(get.question) <= facts.QUESTION_CHARS_MAX:
            wish = pb.WantedPart(name=get.name, part=get.part, question=get.question, is_own=get.is_own)
            batch.wanted[get.name, get.part] = self._clock.monotonic_ms() + WANTED_MS, wish
            batch.is_wanted.set()

    async def take_wanted(self, scope: str, *, wait_ms: int) -> list[pb.WantedPart]:
        """Returns the parts that nodes have missed since the last call, and waits for one if there is none."""
        batch = self._batch(scope)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(wait_ms, WAIT_MS_MAX) / 1000):
                await batch.is_wanted.wait()
        wanted, batch.wanted, now_ms = batch.wanted, {}, self._clock.monotonic_ms()
        batch.is_wanted.clear()
        return [wish for until_ms, wish in wanted.values() if until_ms > now_ms]

    def _batch(self, scope: str) -> _Batch:
        """Returns a scope's entry without its expired offers, and creates it if needed."""
        now_ms = self._clock.monotonic_ms()
        if scope not in self._batches:
            self._batches = {key: kept for key, kept in self._batches.items() if kept.until_ms > now_ms}
        batch = self._batches.setdefault(scope, _Batch())
        batch.until_ms = now_ms + NODE_MS
        for offers in (batch.clients, batch.nodes):
            for key in [key for key, (until_ms, _) in offers.items() if until_ms <= now_ms]:
                del offers[key]
        return batch
