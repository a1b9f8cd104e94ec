"""Reads what a bucket with versions or Object Lock has kept of objects that were deleted or overwritten."""

from collections.abc import Iterator
from typing import Any

from cloudless.errors import NotFound
from cloudless.s3.endpoint import S3Directory, S3Location


class FirstVersions(S3Directory):
    """Lists and reads the oldest version of each object. It is for objects that are written only once, so that a later
    version can only be an intruder's. Needs ListObjectVersions and GetObject with a version."""

    _LISTING = ("list_object_versions", "Versions")

    def __init__(self, location: S3Location) -> None:
        super().__init__(location)
        self._version_ids: dict[str, str] = {}

    def download(self, name: str, **options: str) -> Iterator[bytes]:
        """Streams the oldest version of the object."""
        if name not in self._version_ids and name not in self.sizes(name):
            raise NotFound(f"cannot read {self.url}{name}: it has no version", reason="NoSuchKey")
        return super().download(name, VersionId=self._version_ids[name], **options)

    def _listed(self, prefix: str) -> Iterator[tuple[str, dict[str, Any]]]:
        """Returns the oldest version of each object with the prefix, and remembers its version id."""
        oldest = dict(super()._listed(prefix))  # S3 lists the versions of a key from the newest
        self._version_ids |= {name: version["VersionId"] for name, version in oldest.items()}
        return iter(oldest.items())


def open_directory(location: S3Location) -> S3Directory:
    """Returns a client that reads objects' first versions if the location asks for it, else a plain one."""
    return FirstVersions(location) if location.first_versions else S3Directory(location)
