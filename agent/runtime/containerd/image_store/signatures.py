"""Stores an image's signatures as a blob in containerd's content store.

A label on the image's manifest (or index) references the blob, so it is deleted with the image.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Final

from cloudless.agent.images.documents import BadDocument, digest_of
from cloudless.agent.images.simplesigning import Signed, decode, encode
from cloudless.agent.runtime.containerd.api import content_pb2
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.image_store import content
from cloudless.errors import Corrupt, NotFound

LABEL: Final = "containerd.io/gc.ref.content.cloudless-signatures"


class StoredSignatures:
    """Implements `images.trust.SignatureStore`. Event loop only."""

    def __init__(self, client: Client, blob_lock: Callable[[str], asyncio.Lock]) -> None:
        """Takes `blob_lock`, which returns the lock to hold while a blob is written."""
        self._client = client
        self._blob_lock = blob_lock

    async def signatures(self, digest: str) -> Sequence[Signed]:
        """Returns the stored signatures of an image. Corrupt or missing data counts as no signatures."""
        with contextlib.suppress(NotFound, Corrupt, BadDocument):
            answer = await self._client.call(self._client.content.Info, content_pb2.InfoRequest(digest=digest))
            if kept := answer.info.labels.get(LABEL, ""):
                return decode(await content.read_blob(self._client, kept))
        return ()

    async def keep(self, digest: str, signatures: Sequence[Signed]) -> None:
        """Stores the signatures of the image with this digest. Does nothing if the image is not on the node."""
        data = encode(signatures)
        kept = digest_of(data)

        with contextlib.suppress(NotFound):  # the image is not here (yet)
            await self._client.call(self._client.content.Info, content_pb2.InfoRequest(digest=digest))
            async with self._client.lease(), self._blob_lock(kept):
                await content.write_bytes(self._client, kept, data, labels={})
                await content.set_labels(self._client, digest, {LABEL: kept})
