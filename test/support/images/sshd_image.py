"""Builds an image with Debian's sshd, ssh, ping and setcap. It serves SSH, and root can log in with its own key."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from cloudless.testing.images.layered_image import Member, directory, write_image
from cloudless.testing.images.python_image import libraries

_ROOT: Final = Path(__file__).resolve().parents[3] / "build/sshd"
# OpenSSH 9.8 and later start the last two from their compiled-in directory.
_PROGRAMS: Final = ("sshd", "ssh", "ssh-keygen", "ping", "setcap", "sshd-session", "sshd-auth")
_START: Final = """set -e
setcap cap_net_raw=ep /usr/bin/ping
ssh-keygen -q -t ed25519 -N '' -f /etc/key
exec /usr/bin/sshd -De -f /dev/null -h /etc/key -o AuthorizedKeysFile=/etc/key.pub
"""


def build_sshd_image(archive: Path, reference: str) -> Path:
    found = [path for path in _ROOT.rglob("*") if path.name in _PROGRAMS and _is_program(path)]
    assert found, "OpenSSH is missing: run scripts/setup --dev --system"
    files = {Path("usr/lib/openssh" if "sshd-" in path.name else "usr/bin", path.name): path for path in found}
    files |= {Path(path).relative_to("/"): Path(path) for path in libraries(map(str, found))}
    layer = [
        *(directory(str(path)) for path in sorted({each for path in files for each in path.parents[:-1]})),
        *(Member(str(path), source.read_bytes(), mode=0o755) for path, source in files.items()),
        *map(directory, ("run", "run/sshd", "root")),
        Member("etc/passwd", "root:x:0:0::/root:/bin/sh\nsshd:x:100:100::/run/sshd:/bin/false\n"),
        Member("etc/group", "root:x:0:\ntty:x:5:\n"),
    ]
    return write_image(archive, reference, layer, config={"Cmd": ["sh", "-c", _START], "Env": ["PATH=/usr/bin:/bin"]})


def _is_program(path: Path) -> bool:
    return path.is_file() and not path.is_symlink() and path.read_bytes().startswith(b"\x7fELF")
