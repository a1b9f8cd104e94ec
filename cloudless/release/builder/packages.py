"""Downloads and unpacks the packages that `constraints/bundle.json` pins. None of their code runs."""

import functools
import gzip
import hashlib
import http.client
import json
import os
import re
import ssl
import struct
import sys
import tarfile
import time
import urllib.request
import zipfile
from collections.abc import Iterator
from compression import zstd
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

import msgspec

from cloudless.errors import FailedPrecondition
from cloudless.host.tls_clients import client_context
from cloudless.release import checkout
from cloudless.release.builder.stripping import without_debug_information

try:
    import deflate as libdeflate
except ImportError:  # it has no wheels for 32 bits
    libdeflate = None  # type: ignore[assignment]

CHANNEL: Final = "conda-forge"
PYTHON: Final = "3.14"
GLIBC: Final = "2.28"  # Debian 10, Ubuntu 20.04 and RHEL 8
MACHINES: Final = {"amd64": "x86_64", "arm64": "aarch64"}
EXECUTABLE: Final = f"bin/python{PYTHON}"
STDLIB: Final = f"lib/python{PYTHON}"
PACKAGES: Final = f"{STDLIB}/site-packages"
HEADERS: Final = f"include/python{PYTHON}"

# OpenSSL reads its configuration below the compiled-in prefix, so only root may be able to write there. The
# distribution's configuration would not do: it has options that only the distribution's OpenSSL knows.
_PREFIX: Final = b"/opt/cloudless/current"
_ZONEINFO: Final = b"/usr/share/zoneinfo:/usr/lib/zoneinfo:/usr/share/lib/zoneinfo:/etc/zoneinfo"  # CPython's default
_UNUSED_OF_PYTHON: Final = re.compile(
    rf".*/__pycache__/.*|{STDLIB}/(lib-dynload/)?"
    r"(config-|_?test|_?tkinter|_?curses|readline|_?xx|idlelib|ensurepip|turtle|pydoc_data|_ctypes_test|.*\.orig$).*"
)
_UNUSED_OF_WHEELS: Final = re.compile(
    r".*\.(pyi|pyx|pxd|c|cpp|h)|[^/]*\.data/.*|numpy/(.*/)?tests/.*|securesystemslib/.*/test_data/.*"
    r"|bazel-project/.*"  # a copy of cel-expr-python's build directory
    r"|cel_expr_python/ext/ext_(bindings|encoders|lists|proto)\..*"  # 5 to 8 MB each
    r"|botocore/data/(?!(route53|s3|signin|sso|sso-oidc|sts)/)[^/]*/.*"  # DNS-01, S3, and sources of credentials stay
)
_LARGE_BYTES: Final = 2**17  # smaller files compress better together
_LEVEL: Final = 6
_GZIP_HEADER: Final = b"\x1f\x8b\x08\0\0\0\0\0\0\xff"  # RFC 1952: deflate, without a name or time
_MACOS_CERTIFICATES: Final = "/etc/ssl/cert.pem"
_ATTEMPTS: Final = 4
_TIMEOUT_S: Final = 120


class Pin(msgspec.Struct, frozen=True, omit_defaults=True):
    """Describes a pinned wheel or conda package."""

    name: str
    purl: str
    part: str
    file: str  # of a conda package, below its channel
    sha256: str
    size_bytes: int
    license: str = ""
    libraries: tuple[str, ...] = ()  # the shared libraries to take from a conda package

    @property
    def is_conda(self) -> bool:
        return self.file.endswith(".conda")


class Member(NamedTuple):
    name: str  # its path in a bundle
    data: bytes
    executable: bool = False
    gzipped: bytes = b""  # `data` as a gzip member, if its wheel has compressed it already


def pins(architecture: str) -> list[Pin]:
    """Reads and returns the architecture's pinned packages from the lock file."""
    lock = checkout.beside("constraints/bundle.json").read_bytes()
    return msgspec.json.decode(lock, type=dict[str, list[Pin]])[architecture]


def download(pin: Pin, url: str, target: Path) -> None:
    """Raises FailedPrecondition (BuildFailed) if the package cannot be fetched or lacks its pinned digest."""
    for attempt in range(_ATTEMPTS):
        time.sleep(attempt)
        try:
            with urllib.request.urlopen(url, timeout=_TIMEOUT_S, context=_tls()) as response:  # noqa: S310
                data = response.read(pin.size_bytes)
        except (OSError, http.client.HTTPException) as error:
            cause = str(error)
            continue
        if hashlib.sha256(data).hexdigest() == pin.sha256:
            target.write_bytes(data)
            return
        cause = "it does not have its pinned SHA-256 digest"
    raise FailedPrecondition(
        f"cannot download {url}: {cause}",
        reason="BuildFailed",
        remedy="the first build of a release needs access to PyPI and conda-forge; run this again when it has that",
    )


def members(pin: Pin, archive: Path) -> Iterator[Member]:
    """Yields the files of a package that a bundle has, without debug information."""
    for member in _of_conda(pin, archive) if pin.is_conda else _of_wheel(archive):
        stripped = without_debug_information(member.data)
        yield member if stripped == member.data else member._replace(data=stripped, gzipped=b"")


def conda_files(archive: Path, section: str) -> Iterator[tuple[tarfile.TarInfo, bytes]]:
    """Yields the files and links of the section `info` or `pkg` (CEP 35)."""
    with zipfile.ZipFile(archive) as outer:
        name = next(member for member in outer.namelist() if member.startswith(f"{section}-"))
        with zstd.open(outer.open(name)) as stream, tarfile.open(fileobj=stream, mode="r:") as tar:
            for entry in tar:
                content = tar.extractfile(entry) if entry.isfile() else None
                yield entry, content.read() if content else b""


def is_of_python(name: str) -> bool:
    """Returns whether a bundle has this file of CPython's package."""
    return name == EXECUTABLE or (name.startswith(f"{STDLIB}/") and not _UNUSED_OF_PYTHON.fullmatch(name))


def compressed(data: bytes | bytearray) -> bytes:
    """Returns the data as one gzip member."""
    return bytes(libdeflate.gzip_compress(data, _LEVEL)) if libdeflate else gzip.compress(data, _LEVEL, mtime=0)


def write(member: Member, directory: Path) -> None:
    """Writes the member's file below the directory, making parents and setting its executable bit."""
    path = directory / member.name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(member.data)
    if member.executable:
        path.chmod(0o755)


@functools.cache
def _tls() -> ssl.SSLContext:
    """Returns the TLS context for downloads. It is cached, as loading the CAs takes longer than most downloads."""
    context = client_context()
    if sys.platform == "darwin" and os.path.exists(_MACOS_CERTIFICATES):  # its Python may know no CA
        context.load_verify_locations(_MACOS_CERTIFICATES)
    return context


def _of_wheel(archive: Path) -> Iterator[Member]:
    """Yields the used files of a wheel, with their paths in the bundle's package directory."""
    with zipfile.ZipFile(archive) as wheel:
        for entry in wheel.infolist():
            name = re.sub(r"^[^/]*\.data/(purelib|platlib)/", "", entry.filename)
            if not entry.is_dir() and not _UNUSED_OF_WHEELS.fullmatch(name):
                executable = bool(entry.external_attr >> 16 & 0o100)
                gzipped = _gzipped(archive, entry)
                data = bytes(libdeflate.gzip_decompress(gzipped)) if gzipped and libdeflate else wheel.read(entry)
                yield Member(f"{PACKAGES}/{name}", data, executable, gzipped)


def _gzipped(archive: Path, entry: zipfile.ZipInfo) -> bytes:
    """Returns a large zip entry as a gzip member, or nothing. Both formats wrap the same deflate stream, and
    compressing it again would be most of a build's work."""
    if entry.compress_type != zipfile.ZIP_DEFLATED or entry.file_size < _LARGE_BYTES:
        return b""
    with archive.open("rb") as file:
        file.seek(entry.header_offset)
        name_bytes, extra_bytes = struct.unpack("<26xHH", file.read(30))  # the local file header
        file.seek(name_bytes + extra_bytes, os.SEEK_CUR)
        return _GZIP_HEADER + file.read(entry.compress_size) + struct.pack("<II", entry.CRC, entry.file_size)


def _of_conda(pin: Pin, archive: Path) -> Iterator[Member]:
    """Yields a conda package's Python files, pinned libraries and licenses."""
    info = {entry.name: data for entry, data in conda_files(archive, "info")}
    paths = {path["_path"]: path for path in json.loads(info["info/paths.json"])["paths"]}
    # A library's name is a link to a file with the same digest.
    libraries = {paths[name]["sha256"]: name for name in pin.libraries}
    licenses = {name: data for name, data in info.items() if name.startswith("info/licenses/")}
    for entry, data in conda_files(archive, "pkg"):
        if entry.name.startswith("info/licenses/"):
            licenses[entry.name] = data
        elif entry.isfile() and (described := paths.get(entry.name)):
            name = entry.name if is_of_python(entry.name) else libraries.pop(described["sha256"], "")
            if name:
                yield Member(name, _relocated(name, data, described), bool(entry.mode & 0o100))
    assert not libraries, f"{pin.name} lacks {sorted(libraries.values())}"
    for name, data in licenses.items():
        if data:
            yield Member(f"licenses/{pin.name}/{name.removeprefix('info/licenses/')}", data)


def _relocated(name: str, data: bytes, described: dict[str, str]) -> bytes:
    """Replaces the directory in which the package was built, as conda does. A C string keeps its length."""
    if not (placeholder := described.get("prefix_placeholder", "").encode()):
        return data
    if described["file_mode"] == "binary":
        strings = re.compile(re.escape(placeholder) + rb"[^\0]*")
        return strings.sub(lambda found: found[0].replace(placeholder, _PREFIX).ljust(len(found[0]), b"\0"), data)
    data = data.replace(placeholder, _PREFIX)
    if PurePosixPath(name).name.startswith("_sysconfigdata_"):
        data = re.sub(rb"'TZPATH': ('[^']*'\s*)+", b"'TZPATH': '%b'" % _ZONEINFO, data)
    return data
