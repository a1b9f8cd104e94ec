"""Brings built and imported images back from their off-site copies."""

import contextlib
import tempfile
from collections.abc import Sequence
from typing import TYPE_CHECKING

from cloudless.backups.repository import image_copies, tar_export
from cloudless.backups.repository.catalog import Stored
from cloudless.backups.repository.manifest import damaged
from cloudless.core.rules.image import qualified_name
from cloudless.ctl.app import App
from cloudless.ctl.commands.image.source import ImageSource
from cloudless.ctl.commands.image.transfer import lister, ready_nodes, send
from cloudless.errors import CloudlessError, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.api.v1 import session_pb2


def restore(app: App, found: Sequence[Stored], references: Sequence[str]) -> list[str]:
    """Imports the newest copy of each image that no node has, on the ready nodes of its architecture. Returns the
    references that are still missing, and warns of each failure."""
    present = []
    with contextlib.suppress(FailedPrecondition):  # no node is ready
        for node in ready_nodes(app) if references else ():
            with contextlib.suppress(CloudlessError):
                present += lister(app, node)()
    missing = []
    for reference in absent_images(references, present):
        own = (copy for copy in found if copy.about.kind == image_copies.KIND and copy.about.name == reference)
        newest = {copy.root().notes[image_copies.ARCH].decode(): copy for copy in own if not copy.problem}
        errors = []
        for arch, stored in newest.items():
            try:
                _import(app, stored, ready_nodes(app, architecture=arch))
            except CloudlessError as error:
                errors.append(error)
        if len(errors) == len(newest):
            missing.append(reference)
            for failure in errors:
                app.note(f"warning: cannot restore image {reference}: {failure}")
    return missing


def absent_images(references: Sequence[str], images: Sequence[session_pb2.ImageInfo]) -> list[str]:
    """Returns the references that name none of these ImageInfo messages."""
    known = {text for image in images for text in (_identity(image.reference), image.digest)}
    return [ref for ref in references if _identity(ref) not in known]


def _identity(reference: str) -> str:
    """Returns an image reference's digest, or else its full name and tag."""
    name, _, digest = reference.partition("@")
    return digest or f"{qualified_name(name)}:{name.rpartition('/')[2].partition(':')[2] or 'latest'}"


def _import(app: App, stored: Stored, nodes: Sequence[str]) -> None:
    """Sends a snapshot's image to the nodes. Raises unless one imports it; the others can fetch it from there."""
    app.note(f"restoring image {stored.about.name} from snapshot {stored.id}")
    root, lost = stored.root(), tar_export.Damaged()
    with tempfile.TemporaryFile() as file:
        file.writelines(tar_export.tar_stream(stored.repository, stored.repository.entries(root), root.locations, lost))
        file.flush()
        if lost.files:
            raise damaged("a layer of the image is unreadable")
        outcomes = send(app, ImageSource(stored.about.name, file.fileno(), file.tell()), nodes)
    if len(errors := [outcome for outcome in outcomes if isinstance(outcome, CloudlessError)]) == len(nodes):
        raise errors[0]
