"""Fetches an import that this node has missed from the nodes that have it. The coordinator says what a tag means."""

import asyncio
import contextlib
import dataclasses
from dataclasses import dataclass
from typing import Final

from cloudless.agent.images import reference as references
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.images.pull_policy import MISSING, Store
from cloudless.agent.images.pulls import DISK_FULL, Pulls, Tell
from cloudless.agent.images.selection import PLATFORM_MISSING
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError, FailedPrecondition

# A node that has an image does not wait long to learn whether there is a newer one.
_ASK_S: Final = 10.0
_ASK_IF_PRESENT_S: Final = 2.0
_BUILT_IN: Final = "builtin.cloudless.invalid/"


@dataclass(frozen=True, slots=True)
class MissedImports:
    """Brings this node's imported images up to date. Event loop only."""

    store: Store
    pulls: Pulls
    neighbours: Neighbours

    async def fetch(self, name: str, *, tell: Tell) -> str:
        """Fetches the latest import of a name that is absent or imported here. Returns a note for users, or "" if
        nothing was missed or no coordinator answers. Raises CloudlessError if the name was imported and this node
        cannot get that image."""
        own = await self.store.manifest_digest(name) if await self.store.present(name) else ""
        latest = await self._latest(name, timeout_s=_ASK_IF_PRESENT_S if own else _ASK_S)
        if own and own not in latest.superseded:  # an image that the coordinator does not know of may be the newer one
            return ""
        if not (latest.manifests and latest.configs):
            if own or latest.architectures:
                what = f"the latest import of {name} reached only {', '.join(latest.architectures)} nodes"
                raise FailedPrecondition(f"{what}; import it on a node of this architecture", reason=PLATFORM_MISSING)
            return ""
        given, failures = references.parse(name), []
        for manifest in latest.manifests:
            wanted = dataclasses.replace(
                given, digest=manifest, moves_tag=not given.digest, imported=tuple(latest.configs)
            )
            try:
                image = await self.pulls.get(wanted, tell=tell, backs_off=False)
            except CloudlessError as error:
                failures.append(error)
            else:
                senders = f"node {', '.join(image.from_nodes)}" if image.from_nodes else "another node"
                return f"its imported image came from {senders}"
        if failures[0].reason == DISK_FULL:
            raise failures[0]
        raise FailedPrecondition(
            f"this node missed the import of {name}, and no other node can supply it: {failures[0].message}; "
            "start a node that has it, on mains power, or run `cloudlessctl image import` again",
            reason=MISSING,
        )

    async def _latest(self, name: str, *, timeout_s: float) -> pb.GetImportedImageResponse:
        """Asks the coordinator for the latest import of a name. The answer is empty if that fails."""
        if self.neighbours.imported is not None and not name.startswith(_BUILT_IN):
            with contextlib.suppress(CloudlessError, TimeoutError):
                async with asyncio.timeout(timeout_s):
                    return await self.neighbours.imported(name)
        return pb.GetImportedImageResponse()
