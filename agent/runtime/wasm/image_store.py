"""Adapts the module store for pulls and signature checks (`images.pull_policy.Store`,
`images.trust.SignatureStore`)."""

import asyncio
from collections.abc import Sequence

from cloudless.agent.images.documents import BadDocument
from cloudless.agent.images.simplesigning import Signed, decode, encode
from cloudless.agent.runtime.wasm.modules import Modules
from cloudless.errors import FailedPrecondition
from cloudless.host.files import write_private


class ModuleStore:
    def __init__(self, modules: Modules) -> None:
        self._modules = modules

    async def present(self, reference: str) -> bool:
        return bool(await self.target(reference))

    async def target(self, reference: str) -> str:
        """Returns the digest that the name points to; empty if it is not stored. For an imported module, that is the
        file's."""
        try:
            return (await asyncio.to_thread(self._modules.find, reference))[1].identity
        except FailedPrecondition:
            return ""

    async def manifest_digest(self, reference: str) -> str:
        return (await asyncio.to_thread(self._modules.find, reference))[1].identity

    async def signatures(self, digest: str) -> Sequence[Signed]:
        """Returns the stored signatures of the digest, or none if their file is missing or malformed."""
        try:
            return decode(await asyncio.to_thread(self._modules.signatures(digest).read_bytes))
        except FileNotFoundError, BadDocument:
            return ()

    async def keep(self, digest: str, signatures: Sequence[Signed]) -> None:
        """Stores the signatures of a manifest, if a stored module has that manifest."""
        if await asyncio.to_thread(self._modules.has_manifest, digest):
            path = self._modules.signatures(digest)
            path.parent.mkdir(mode=0o700, exist_ok=True)
            await asyncio.to_thread(write_private, path, encode(signatures))
