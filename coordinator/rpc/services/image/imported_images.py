"""Records imports, and tells nodes of those that they have missed.

A node reports the names and the manifest of what it has imported, and may lie. So the coordinator notes the names and
the image configs of the archive as it passes. A config has the digests of all layers, and so fixes the whole content.
"""

import contextlib
import hashlib
import json
import re
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.archive import tarstream
from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.apply.imports import ImportedImage, RecordImport
from cloudless.coordinator.network.core import image_access
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, Method, Servicer
from cloudless.core.rules.image import is_digest, is_image_reference
from cloudless.errors import InvalidArgument, PermissionDenied

_DOCUMENT_BYTES_MAX: Final = 4 * 2**20
_CONFIGS_MAX: Final = 256
_NAMES_MAX: Final = 4096
_NAMING: Final = ("index.json", "manifest.json")
_WORD: Final = re.compile(rb'"([\w.:/@-]{1,512})"')


class ArchiveSummary:
    """Collects the image names and configs of an archive that is fed to it. `reference` is the name that the user gave
    it, if any."""

    def __init__(self, reference: str) -> None:
        self._reference = reference
        self._names = {image_name(reference)} if reference else set()
        self._configs: dict[str, str] = {}
        self._decoder: tarstream.Decoder | None = tarstream.Decoder()
        self._path = ""
        self._content: bytearray | None = None

    def feed(self, data: bytes) -> None:
        """Decodes the next bytes of the tar archive, and inspects each small file in it."""
        try:
            for event in self._decoder.feed(data) if self._decoder else ():
                if isinstance(event, tarstream.Entry):
                    self._path, self._content = event.path, bytearray() if event.size <= _DOCUMENT_BYTES_MAX else None
                elif self._content is not None and isinstance(event, bytes):
                    self._content += event
                elif self._content is not None:
                    self._note(bytes(self._content))
        except tarstream.BadArchive:  # a module, or something that the node will refuse
            self._decoder = None

    def _note(self, content: bytes) -> None:
        """Records the image names, or the config digest and architecture, found in an archive file."""
        if self._path.removeprefix("./") in _NAMING and not self._reference and len(self._names) < _NAMES_MAX:
            words = list(dict.fromkeys(_WORD.findall(content.replace(b"\\/", b"/"))))[:_NAMES_MAX]
            self._names.update(image_name(word.decode()) for word in words)
        if content[:64].lstrip().startswith(b"{") and len(self._configs) < _CONFIGS_MAX:
            with contextlib.suppress(ValueError, RecursionError):
                if "rootfs" in (document := json.loads(content)):
                    digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
                    self._configs[digest] = str(document.get("architecture") or "")[:32]

    def records(
        self, arch: str, *, before: Sequence[pb.ImageInfo], imported: Sequence[pb.ImageInfo]
    ) -> Iterator[RecordImport]:
        """Yields an import record for each image that a node has reported, as far as the archive bears it out."""
        had = {image_name(image.reference): image.digest for image in before if is_digest(image.digest)}
        for name, digest in {image_name(image.reference): image.digest for image in imported}.items():
            if self._configs and name in self._names and is_digest(digest):
                yield RecordImport(str(name), arch[:32], digest, had.get(name, ""), self._configs)


def imported_as(state: State, reference: str, arch: str) -> pb.GetImportedImageResponse:
    """Returns the manifests and configs that were imported under a reference for this architecture. A reference with a
    digest finds the import of its repository that has this manifest."""
    name, records = image_name(reference), state.table(ImportedImage)
    if name.digest:
        same = (
            entry
            for entry in records.values()
            if image_access.repository(entry.name) == (name.registry, name.repository)
        )
        found = (
            build
            for entry in same
            for build in entry.platforms
            if build.arch == arch and name.digest in build.manifests
        )
        configs = sorted({digest for build in found for digest in build.configs})
        return pb.GetImportedImageResponse(manifests=[name.digest] if configs else [], configs=configs)
    image = records.get(("", str(name))) or ImportedImage()
    own = next((build for build in image.platforms if build.arch == arch), None)
    return pb.GetImportedImageResponse(
        manifests=own.manifests if own else (),
        configs=own.configs if own else (),
        superseded=image.superseded,
        architectures=[build.arch for build in image.platforms],
    )


class ImportedImages(BaseHandlers):
    async def GetImportedImage(
        self, request: pb.GetImportedImageRequest, context: object
    ) -> pb.GetImportedImageResponse:
        """Returns the import record of an image, if the calling node was assigned to run or pull it."""
        state, node_id, reference = self._backend.state, current().caller.name, request.reference
        if not is_image_reference(reference):
            raise InvalidArgument(f"{reference[:80]!r} is not an image reference", reason="BadReference")
        by_hand = image_access.repository(reference) in map(
            image_access.repository, self._backend.hub.pulled_by_hand(node_id)
        )
        if node_id not in state.nodes or not (by_hand or image_access.is_assigned(state, node_id, reference)):
            raise PermissionDenied(
                f"node {node_id} was not assigned to run or pull {reference}", reason="ImageNotAssigned"
            )
        return imported_as(state, reference, state.nodes[node_id].device.arch)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SessionService"], ImportedImages, (Method("GetImportedImage", AGENT, LOCAL, None),)
)
