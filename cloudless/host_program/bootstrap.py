"""Builds the files that a coordinator serves to a Mac or a Windows PC: the program's archive, and two scripts.

Neither system has a Python. The script fetches uv, which fetches one, and four small packages. The join command has
the script's digest; the script has those of the archive, uv and the packages; and uv has that of the Python.
"""

import functools
import hashlib
import io
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cloudless.host_program.home import ARCHIVE
from cloudless.identity.join_line import MACOS, NO_RELEASE, WINDOWS

PYTHON: Final = "3.14"
_WHEELS: Final = "https://files.pythonhosted.org/packages"
_UV: Final = {  # the path below _WHEELS and the SHA-256 digest, by the machine's name for its CPU
    "arm64": (
        "50/72/f66fb4a716e362b96c8b25d49a7eb8277a8d58ade4ec0d5bd647daafefcd/uv-0.14.1-py3-none-macosx_11_0_arm64.whl",
        "af572daf13d1b8c83e5cb89e44ce5fd59e38df33a7a65945f9714e7b762f2912",
    ),
    "x86_64": (
        "6a/0d/98fb4da2ceb7c3d6dbf37c366fe60a25bfbabf38f3ffb97f8ea3555ac23d/uv-0.14.1-py3-none-macosx_10_12_x86_64.whl",
        "4547970fe8d4abd15e4e6b0f7df27d1e1d2fd10279501b04c965d84578d15d53",
    ),
    "ARM64": (
        "12/a6/c7f9ccfade6bf801f906ee72837e5818ac442b641224322f13e0d8c31843/uv-0.14.1-py3-none-win_arm64.whl",
        "287bd51003a28986380d84baeccf100876e84f311001f90963df8d78fb8abe94",
    ),
    "AMD64": (
        "0f/a9/930e960d7fa57a5df554d8043ab675161e6f3b976457b6b93ecdc1b19296/uv-0.14.1-py3-none-win_amd64.whl",
        "e3a5aa95b90f52e58ce0b9ae0bb35651c576b5ac3086ac761ef08170efb6c469",
    ),
}
_PACKAGES: Final = {  # with the digests of their wheels for the same four machines
    "psutil==7.2.2": (
        "1a7b04c10f32cc88ab39cbf606e117fd74721c831c98a27dc04578deb0c16979",
        "ed0cace939114f62738d808fdcecd4c869222507e266e574799e9c0faa17d486",
        "8c233660f575a5a89e6d4cb65d9f938126312bca76d8fe087b947b3a1aaac9ee",
        "eb7e81434c8d223ec4a219b5fc1c47d0417b12be7ea866e24fb5ad6e84b3d988",
    ),
    "wakepy==1.0.0": ("d5497640791517982cf66d894c502e9fa5133dc75c4a45d3b18a3495d1cf8afb",),
    "tzlocal==5.4.5": ("ecab534f6d65d9deb4c4ea52c121ab6dd5958e9b878e71dcb102578269752454",),
    "tzdata==2026.6": ("0a10eec6e13ef16b627fabed9a5f2ba61a62b1c67f327305f4e7e412a70b4aec",),
}
REQUIREMENTS: Final = "\n".join(" --hash=sha256:".join((pin, *digests)) for pin, digests in _PACKAGES.items())
_SHARED_MODULES: Final = ("errors.py", "identity/join_line.py")
_HERE: Final = Path(__file__).parent


def files_for(linux_sha256: str, architectures: Sequence[str]) -> dict[str, bytes]:
    """Returns the files by name. `linux_sha256` is the digest of the script that the guest will download, and
    `architectures` are those that it can install."""
    values = {
        "ARCHITECTURES": " ".join(architectures),
        "NO_RELEASE": NO_RELEASE.format("$machine"),
        "ARCHIVE": ARCHIVE,
        "ARCHIVE_SHA256": hashlib.sha256(archive()).hexdigest(),
        "LINUX_SHA256": linux_sha256,
        "PYTHON": PYTHON,
        "REQUIREMENTS": REQUIREMENTS,
    }
    for machine, (path, sha256) in _UV.items():
        values |= {f"UV_{machine}": f"{_WHEELS}/{path}", f"UV_{machine}_SHA256": sha256}
    return {ARCHIVE: archive(), MACOS: _script("join.sh", values), WINDOWS: _script("join.ps1", values)}


@functools.cache
def archive() -> bytes:
    """Returns the program as a zip application. Coordinators of one version make the same bytes."""
    members = {
        "__main__.py": b"from cloudless.host_program.main import main\n\nmain()\n",
        "cloudless/__init__.py": b"",
        "cloudless/identity/__init__.py": b"",
    }
    for path in (*_HERE.glob("*.py"), *(_HERE.parent / name for name in _SHARED_MODULES)):
        if path.name != "bootstrap.py":
            members[f"cloudless/{path.relative_to(_HERE.parent).as_posix()}"] = path.read_bytes()
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as file:
        for name, data in sorted(members.items()):
            file.writestr(zipfile.ZipInfo(name), data)
    return packed.getvalue()


@functools.cache
def _template(name: str) -> str:
    return (_HERE / name).read_text().rstrip()  # a shell would remove the final newline before it checks the digest


def _script(name: str, values: dict[str, str]) -> bytes:
    """Returns a script template with each `@KEY@` replaced by its value."""
    text = _template(name)
    for key, value in values.items():
        text = text.replace(f"@{key}@", value)
    return text.encode("ascii")
