"""Keeps each part of an artifact on this coordinator and one more, so that the loss of one loses no work."""

import asyncio
import contextlib
import zlib
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from cloudless.aio.clock import Clock
from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.batch.core import artifacts
from cloudless.coordinator.workflows.artifacts.board import Board
from cloudless.coordinator.workflows.artifacts.files import ArtifactFiles
from cloudless.errors import CloudlessError, InvalidArgument, NotFound, ResourceExhausted, Unavailable

_PEER_S: Final = 10.0
_OFFER_S: Final = 1.0
_AVOID_MS: Final = 30_000  # a peer that failed gets no copies for this long, so that it delays no write


class Peers(Protocol):
    def ids(self) -> Sequence[str]: ...

    async def use_artifact(
        self, coordinator_id: str, request: pb.UseLocalArtifactRequest, *, timeout_s: float
    ) -> bytes: ...


class Copies:
    """Reads and writes the parts of artifacts across coordinators. `heir` returns the coordinator that is about to
    replace this one, if any. `is_inheriting` returns whether this one is a successor that may still lack parts.
    `name` is this coordinator's, for errors."""

    def __init__(
        self,
        files: ArtifactFiles,
        peers: Peers,
        clock: Clock,
        *,
        name: str = "",
        heir: Callable[[], str] = lambda: "",
        is_inheriting: Callable[[], bool] = lambda: False,
    ) -> None:
        self._files, self._peers, self._clock, self._name = files, peers, clock, name
        self._heir, self._is_inheriting = heir, is_inheriting
        self._avoided_until_ms: dict[str, int] = {}
        self.board = Board(clock)

    async def locally(self, request: pb.UseLocalArtifactRequest, *, is_input: bool = False) -> bytes:
        """Runs a put, get, offer or delete on this coordinator alone, and returns the data of a get."""
        files, scope, put, get = self._files, request.scope, request.put, request.get
        match request.WhichOneof("operation"):
            case "put":
                await asyncio.to_thread(files.put, scope, put.name, put.part, put.data, is_input=is_input)
            case "get":
                try:
                    return await asyncio.to_thread(files.get, scope, get.name, get.part, get.offset, get.length)
                except NotFound:
                    # A missing part is looked for on every coordinator, so the client's learns of it too.
                    if get.is_wanted:
                        self.board.note_wanted(scope, get)
                    raise
            case "offer":
                self.board.note_offer(scope, request.offer)
            case "delete":
                await asyncio.to_thread(files.delete, scope, request.delete.names)
            case _:
                raise InvalidArgument("an operation is required", reason="FieldRequired")
        return b""

    async def put(self, scope: str, put: pb.PutArtifactRequest, *, is_input: bool) -> None:
        """Stores a part here and on one peer, or on two peers if this disk is too full. It succeeds with one copy if no
        peer takes another, unless this coordinator is about to leave."""
        request = pb.UseLocalArtifactRequest(scope=scope, put=put)
        full: dict[str, ResourceExhausted] = {}
        try:
            await self.locally(request, is_input=is_input)
        except ResourceExhausted as error:
            full[self._name] = error
        copies = 0 if full else 1
        if heir := self._heir():  # asked after the write, so that the move's last pass finds every earlier part
            try:
                await self._ask(heir, request)
            except CloudlessError as error:
                raise Unavailable(f"the coordinator is moving: {error.message}", reason="ArtifactUnreachable") from None
            return
        for peer in sorted(self._in_order(put.name), key=self._is_avoided):
            if copies == 2 or (copies and self._is_avoided(peer)):
                break
            try:
                await self._ask(peer, request)
                copies += 1
            except ResourceExhausted as error:
                full[peer] = error
            except CloudlessError:
                continue
        if not copies:
            what = "; ".join(f"{name}: {error.message}" for name, error in full.items())
            raise ResourceExhausted(what, reason=artifacts.NO_ROOM, remedy=full[self._name].remedy)

    async def get(self, scope: str, get: pb.GetArtifactRequest) -> bytes:
        """Reads a part from this coordinator or a peer. Raises NotFound, or Unavailable if two coordinators that might
        both have it do not answer."""
        request = pb.UseLocalArtifactRequest(scope=scope, get=get)
        silent: list[str] = []
        is_moving = self._is_inheriting() or self._heir()
        with contextlib.suppress(NotFound):
            return await self.locally(request)
        for peer in sorted(self._in_order(get.name), key=self._is_avoided):
            try:
                return await self._ask(peer, request)
            except NotFound:
                continue
            except CloudlessError:
                silent.append(peer)
        if len(silent) > 1 or (silent and is_moving):
            raise Unavailable(f"artifact {get.name} may be on {' or '.join(silent)}", reason="ArtifactUnreachable")
        raise NotFound(f"no coordinator that answers has artifact {get.name}", reason=artifacts.MISSING)

    async def delete(self, scope: str, delete: pb.DeleteArtifactsRequest) -> None:
        """Deletes artifacts here and on the peers. A peer that misses this deletes its copies with their workflow."""
        request = pb.UseLocalArtifactRequest(scope=scope, delete=delete)
        await self.locally(request)
        asked = (self._ask(peer, request) for peer in self._peers.ids() if not self._is_avoided(peer))
        await asyncio.gather(*asked, return_exceptions=True)

    async def offer(self, scope: str, offer: pb.DirectOffer) -> None:
        """Records an offer here and on every coordinator that answers in time. Raises InvalidArgument."""
        self.board.note_offer(scope, offer)
        request = pb.UseLocalArtifactRequest(scope=scope, offer=offer)
        told = (self._peers.use_artifact(peer, request, timeout_s=_OFFER_S) for peer in self._peers.ids())
        await asyncio.gather(*told, return_exceptions=True)

    def _in_order(self, name: str) -> list[str]:
        """Returns the peers in a fixed order that depends on the artifact's name."""
        return sorted(self._peers.ids(), key=lambda peer: zlib.crc32(f"{peer}/{name}".encode()))

    def _is_avoided(self, peer: str) -> bool:
        return self._clock.monotonic_ms() < self._avoided_until_ms.get(peer, 0)

    async def _ask(self, peer: str, request: pb.UseLocalArtifactRequest) -> bytes:
        """Sends a request to a peer, and avoids that peer for a while if it fails."""
        try:
            return await self._peers.use_artifact(peer, request, timeout_s=_PEER_S)
        except CloudlessError as error:
            if not isinstance(error, NotFound | ResourceExhausted):  # these delay nothing
                self._avoided_until_ms[peer] = self._clock.monotonic_ms() + _AVOID_MS
            raise
