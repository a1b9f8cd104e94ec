"""Lays out Cloudless itself in a bundle: the package, its launchers, the installer and the units."""

import base64
import hashlib
import tomllib
from collections.abc import Iterator
from typing import Final

from cloudless import __version__
from cloudless.release import checkout, metadata, parts
from cloudless.release.builder.packages import PACKAGES, PYTHON, Member

_PART_OF: Final = {"coordinator": parts.COORDINATOR, "console": parts.COORDINATOR, "ctl": parts.CLI, "dev": parts.CLI}

# Links are resolved, so that a process stays in its release when `current` moves, and its command line names it.
_PYTHON: Final = f"""#!/bin/sh
self=$(readlink -f -- "$0") || exit
exec "${{self%/*}}/python{PYTHON}" "$@"
"""
_PROGRAM: Final = """#!/bin/sh
''':'
self=$(readlink -f -- "$0") || exit
exec "${{self%/*}}/python{python}" -I "$self" "$@"
'''
import contextlib
import sys

with contextlib.suppress(OSError), open("/proc/self/comm", "w") as name:  # for ps and top
    name.write("{name}")
from {module} import {function}

sys.exit({function}())
"""
_SITE: Final = '''"""Points the bundled OpenSSL at the system's CA certificates, or else at certifi's."""
import os

for path in (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
    os.path.join(os.path.dirname(__file__), "certifi/cacert.pem"),
):
    if os.path.isfile(path):
        os.environ.setdefault("SSL_CERT_FILE", path)
        break
'''


def part_of(module: str) -> str:
    """Returns the part that has a module or a file of the package, such as `cloudless.ctl.main` or
    `cloudless/py.typed`."""
    return _PART_OF.get(module.replace("/", ".").split(".")[1], parts.NODE)


def members(part: str) -> Iterator[Member]:
    """Yields the files of a part that are the same for every architecture."""
    files = checkout.package_files()
    for name, path in files.items():
        if part_of(name) == part:
            yield Member(f"{PACKAGES}/{name}", path.read_bytes())
    for name, entry in tomllib.loads(checkout.beside("pyproject.toml").read_text())["project"]["scripts"].items():
        module, _, function = entry.partition(":")
        if part_of(module) == part:
            text = _PROGRAM.format(python=PYTHON, name=name, module=module, function=function)
            yield Member(f"bin/{name}", text.encode(), executable=True)
    if part != parts.NODE:
        return
    yield Member("bin/python", _PYTHON.encode(), executable=True)
    yield Member(f"{PACKAGES}/sitecustomize.py", _SITE.encode())
    yield Member(metadata.INSTALLER, checkout.beside("deployments/install").read_bytes(), executable=True)
    for unit in checkout.beside("deployments/systemd").iterdir():
        yield Member(f"units/{unit.name}", unit.read_bytes())
    # RECORD lists the files of all parts, so that `cloudless.build` reports one version whichever are installed.
    record = "".join(_record_line(name, path.read_bytes()) for name, path in files.items())
    described = f"{PACKAGES}/cloudless-{__version__}.dist-info"
    yield Member(f"{described}/RECORD", record.encode())
    yield Member(f"{described}/METADATA", f"Metadata-Version: 2.1\nName: cloudless\nVersion: {__version__}\n".encode())
    yield Member(f"{described}/licenses/LICENSE", checkout.beside("LICENSE").read_bytes())


def _record_line(name: str, data: bytes) -> str:
    """Returns a file's line for a wheel's RECORD: its name, digest and size."""
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
    return f"{name},sha256={digest},{len(data)}\n"
