"""Stores and fetches encrypted chunks through a holder, which never gets their key."""

import asyncio
from collections.abc import Container
from typing import Final

from google.protobuf.message import DecodeError

from cloudless.api.v1 import session_pb2
from cloudless.api.v1.object_pb2 import Blob, Extent
from cloudless.api.v1.replica_log_pb2 import ChunkAnswer, ChunkCall
from cloudless.backups.repository.cipher import STORED_BYTES_MAX, name_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.storage.core.storage_nodes import holders
from cloudless.coordinator.store.store import Store
from cloudless.core.oldest_release import is_outdated
from cloudless.errors import CloudlessError, Corrupt, Unavailable

_NODES_TRIED: Final = 3
_CALL_S: Final = 45.0
_FRAME_BYTES: Final = 256 * 1024
_ANSWER_BYTES_MAX: Final = STORED_BYTES_MAX + 4096


class ChunkRelay:
    """Stores and fetches chunks through a holder. Its methods raise CloudlessError."""

    def __init__(self, store: Store[State], hub: SessionHub) -> None:
        self._store, self._hub = store, hub
        # Nodes whose last call did not succeed. One that has just lost power still counts as online.
        self._suspects: set[str] = set()

    async def put(self, chunk: bytes, *, size: int, replication_factor: int) -> Blob:
        """Stores the chunk through a holder, and returns a blob with its one extent."""
        answer = await self._call(ChunkCall(put=chunk, replication_factor=replication_factor), ())
        extent = Extent(size=size, chunk=name_of(chunk), stored_size=len(chunk), holders=answer.holders)
        return Blob(size=size, ticket=answer.ticket, extents=[extent])

    async def get(self, extent: Extent) -> bytes:
        return (await self._call(ChunkCall(get=extent), extent.holders)).chunk

    async def _call(self, call: ChunkCall, preferred: Container[str]) -> ChunkAnswer:
        """Sends the call to up to three online holders, `preferred` ones first, and returns the first answer."""
        state = self._store.snapshot.state
        online = (holder for holder in holders(state).values() if holder.online)
        able = [holder for holder in online if not is_outdated(state.nodes[holder.node_id].device.agent_version)]
        able.sort(key=lambda h: (h.node_id in self._suspects, h.node_id not in preferred, h.metered, not h.stable))
        failure: CloudlessError = Unavailable(
            "no node that lends disk space is online", reason="NoHolder", remedy="see `cloudlessctl storage status`"
        )
        for holder in able[:_NODES_TRIED]:
            try:
                answer = await self._ask(holder.node_id, call)
            except BaseException as error:
                self._suspects.add(holder.node_id)
                if not isinstance(error, CloudlessError):
                    raise
                failure = error
            else:
                self._suspects.discard(holder.node_id)
                return answer
        raise failure

    async def _ask(self, node_id: str, call: ChunkCall) -> ChunkAnswer:
        """Sends one chunk call to the node over a channel, and returns its answer, checking a fetched chunk."""
        opening = session_pb2.OpenChannel(chunk_call=session_pb2.ChunkCallOpen())
        request, received = call.SerializeToString(), b""
        try:
            async with asyncio.timeout(_CALL_S), await self._hub.open_channel(node_id, opening) as channel:
                for start in range(0, len(request), _FRAME_BYTES):
                    await channel.send(session_pb2.ChannelResponse(data=request[start : start + _FRAME_BYTES]))
                await channel.send(session_pb2.ChannelResponse(data_end=True))
                async for frame in frames(channel):
                    if len(received := received + frame.data) > _ANSWER_BYTES_MAX:
                        raise DecodeError
            answer: ChunkAnswer = ChunkAnswer.FromString(received)
            if call.HasField("get") and name_of(answer.chunk) != call.get.chunk:
                raise DecodeError
        except TimeoutError:
            raise Unavailable(f"node {node_id} did not answer in time", reason="HolderSlow") from None
        except DecodeError:
            raise Corrupt(f"node {node_id} sent a damaged chunk", reason="ChunkDamaged") from None
        return answer
