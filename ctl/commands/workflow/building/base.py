"""Reads the base image from an OCI archive or the output of `docker save`. Nothing is unpacked or run."""

import json
import re
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from typing import IO, Any, Final

from cloudless.errors import InvalidArgument

_DOCUMENT_BYTES_MAX: Final = 4 * 2**20
_INDEX_DEPTH_MAX: Final = 4
_PYTHON: Final = re.compile(r"(?:^|/)lib(?:64)?/python(3\.[0-9]{1,2})/os\.pyc?$")
_REMEDY: Final = "save one with `skopeo copy docker://python:3.12-slim oci-archive:base.tar`, or `docker save`"


@dataclass(frozen=True, slots=True)
class BaseImage:
    archive: tarfile.TarFile
    config: dict[str, Any]
    layers: tuple[str, ...]  # names in the archive, the lowest first

    @property
    def architecture(self) -> str:
        return str(self.config["architecture"])

    def open(self, name: str) -> IO[bytes]:
        return _open(self.archive, name)


@dataclass(frozen=True, slots=True)
class Interpreter:
    version: str  # such as 3.12
    musl: bool


def read_base(file: IO[bytes], name: str, architecture: str) -> BaseImage:
    """Reads the image for `architecture` from an uncompressed archive. Raises InvalidArgument (BadArchive)."""
    try:
        archive = tarfile.open(fileobj=file, mode="r:")  # noqa: SIM115 (the caller closes the file)
        images = [BaseImage(archive, _document(archive, config), layers) for config, layers in _images(archive)]
        images = [
            image for image in images if image.config["os"] == "linux" and architecture in ("", image.architecture)
        ]
        for image in images:
            _check(image)
    except (tarfile.TarError, LookupError, TypeError, ValueError, AttributeError, RecursionError) as error:
        cause = f"{error} is missing" if isinstance(error, KeyError) else str(error).partition("\n")[0]
        raise InvalidArgument(f"{name} is not an image archive: {cause}", reason="BadArchive", remedy=_REMEDY) from None
    if len(images) != 1:
        found = ", ".join(image.architecture for image in images)
        what = f"several images ({found})" if images else f"no Linux image for {architecture or 'any architecture'}"
        raise InvalidArgument(f"{name} has {what}", reason="BadArchive", remedy="choose one with --arch, or save one")
    return images[0]


def _check(image: BaseImage) -> None:
    """Raises an error if the image's layers or environment are inconsistent or unreadable."""
    if len(image.config["rootfs"]["diff_ids"]) != len(image.layers):
        raise ValueError("its manifest and its config list different layers")
    if not all(isinstance(text, str) for text in (image.config.get("config") or {}).get("Env") or ()):
        raise ValueError("its environment is not a list of text")
    for layer in image.layers:
        image.open(layer).close()


def _images(archive: tarfile.TarFile) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yields the name of each image's config, and those of its layers."""
    names = set(archive.getnames())
    if "manifest.json" in names:
        yield from ((entry["Config"], tuple(entry["Layers"])) for entry in _document(archive, "manifest.json"))
        return
    documents, seen = [_document(archive, "index.json")], set[str]()
    for _ in range(_INDEX_DEPTH_MAX):
        # An index may list platforms whose manifests were not saved.
        inner = sorted(
            names.intersection(_blob_path(entry) for index in documents for entry in index.get("manifests", ())) - seen
        )
        seen.update(inner)
        documents = [_document(archive, name) for name in inner]
        yield from (
            (_blob_path(doc["config"]), tuple(map(_blob_path, doc["layers"]))) for doc in documents if "layers" in doc
        )


def _blob_path(descriptor: Any) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def _open(archive: tarfile.TarFile, name: str) -> IO[bytes]:
    """Opens an archive member; raises KeyError if it is missing, or ValueError if it is no file."""
    try:
        file = archive.extractfile(name)
    except KeyError:
        raise KeyError(name) from None
    if file is None:
        raise ValueError(f"{name} is not a file")
    return file


def _document(archive: tarfile.TarFile, name: str) -> Any:
    """Parses a JSON file in the archive, up to a size limit."""
    with _open(archive, name) as file:
        return json.loads(file.read(_DOCUMENT_BYTES_MAX))


def python_of(image: BaseImage) -> Interpreter:
    """Returns the Python interpreter of the highest layer that has one. Raises InvalidArgument (NoPython)."""
    version, musl = "", False
    for layer in image.layers:
        try:
            with tarfile.open(fileobj=image.open(layer), mode="r|*") as members:
                for member in members:
                    version = found[1] if (found := _PYTHON.search(member.name)) else version
                    musl |= member.name.rpartition("/")[2].startswith("ld-musl-")
        except tarfile.TarError as error:
            remedy = "save the image with gzip layers, or none"
            raise InvalidArgument(f"cannot read a base layer: {error}", reason="BadArchive", remedy=remedy) from None
    if not version:
        raise InvalidArgument("the base image has no Python 3 for the requirements", reason="NoPython", remedy=_REMEDY)
    return Interpreter(version, musl)
