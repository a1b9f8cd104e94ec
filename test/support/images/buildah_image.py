"""Builds an image with busybox and Debian's buildah."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from cloudless.testing.images.layered_image import Member, directory, write_image
from cloudless.testing.images.python_image import libraries
from cloudless.testing.missing import missing

_BUILDAH: Final = Path(__file__).resolve().parents[3] / "build/buildah/usr/bin/buildah"


def build_buildah_image(archive: Path, reference: str) -> Path:
    if not _BUILDAH.exists():
        missing("buildah, from scripts/setup --dev --system")
    files = {Path("usr/bin/buildah"): _BUILDAH}
    files |= {Path(path).relative_to("/"): Path(path) for path in libraries([str(_BUILDAH)])}
    layer = [
        *(directory(str(path)) for path in sorted({each for path in files for each in path.parents[:-1]})),
        *(Member(str(path), source.read_bytes(), mode=0o755) for path, source in files.items()),
        *map(directory, ("run", "root", "var", "var/tmp")),
        Member("etc/passwd", "root:x:0:0::/root:/bin/sh\n"),
        Member("etc/group", "root:x:0:\n"),
    ]
    return write_image(archive, reference, layer, config={"Env": ["PATH=/usr/bin:/bin"]})
