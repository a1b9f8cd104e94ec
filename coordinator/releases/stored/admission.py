"""Verifies the metadata of a release, and describes it for the log."""

import hashlib
import json
import os

from cloudless.coordinator.releases.core.catalog import Release, ReleaseFile
from cloudless.core.spec import Metadata
from cloudless.release import metadata
from cloudless.release.installation import Installation
from cloudless.release.metadata import INSTALLER, ROOT, TARGETS, ReleaseRefused


def admit(*, root: bytes, targets: bytes) -> Release:
    """Verifies a release's signed metadata and returns its record. A machine that pins no key accepts any intact
    signature; devices check their own. Blocks. Raises ReleaseRefused."""
    signed = metadata.parse(root=root, targets=targets)
    installation = Installation.of_service(os.environ)
    try:
        signed.verify((installation.pin if installation.home else metadata.PINNED_ROOT).read_bytes())
    except FileNotFoundError:
        signed.verify(root)
    if not signed.architectures or INSTALLER not in signed.files:
        what = f"release {signed.id} lacks its installer, or has no bundle"
        raise ReleaseRefused(what, reason="ReleaseIncomplete", remedy="build it with `make release`")
    wanted = [signed.files[name] for name in (INSTALLER, metadata.LIGHT) if name in signed.files]
    wanted += map(signed.bundle, signed.architectures)
    earlier = [text.encode() for text in json.loads(targets)["signed"][metadata.FIELD]["roots"]]
    return Release(
        Metadata(signed.id, ""),
        version=signed.version,
        build=signed.build,
        serial=signed.serial,
        downgrade=signed.downgrade,
        keys=tuple(dict.fromkeys(metadata.key_id(document) for document in (root, *earlier))),
        files=(
            ReleaseFile(ROOT, len(root), hashlib.sha256(root).hexdigest()),
            ReleaseFile(TARGETS, len(targets), hashlib.sha256(targets).hexdigest()),
            *(ReleaseFile(file.name, file.size_bytes, file.sha256) for file in wanted),
        ),
    )
