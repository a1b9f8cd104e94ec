"""The boot files of a QEMU guest: Debian's kernel, an initramfs, and a root file system.

The root file system is a copy of the packages that a node needs, as installed on this machine, with this Python
environment and the checkout at their own paths. That needs no downloads, and an emulated CPU
reads a disk faster than a 9p share. Needs root on Debian for x86_64.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.dev.image import BUSYBOX

UNIT: Final = "guest-command.service"  # runs /results/command from the host's share, then powers off

_CHECKOUT: Final = Path(__file__).resolve().parents[2]
_PACKAGES: Final = (
    "apparmor base-files bash busybox-static coreutils dash dpkg e2fsprogs findutils grep iproute2 kmod libc-bin"
    " libnghttp2-14 libseccomp2 libstdc++6 mount nftables python3 sed systemd tini util-linux"
)
_PROGRAMS: Final = ("containerd", "runc")  # their packages have different names from different vendors
_NOT_COPIED: Final = ("/usr/share/doc/", "/usr/share/man/", "/usr/share/locale/", "/usr/lib/systemd/system-generators/")
_ETC: Final = ("passwd", "group", "ld.so.cache", "os-release", "nsswitch.conf")
_BOOT_MODULES: Final = ("virtio_pci", "virtio_blk", "crc32c_generic", "ext4", "9pnet_virtio", "9p")
# Each other unit of early boot costs seconds on an emulated CPU, and one of them empties /tmp.
_EARLY_UNITS: Final = ("kmod-static-nodes.service", "systemd-journald.service", "systemd-tmpfiles-setup-dev.service")

_INIT: Final = f"""#!/busybox sh
set -eu
/busybox mkdir -p /dev /new
/busybox mount -t devtmpfs devtmpfs /dev
for module in /modules/*; do /busybox insmod "$module"; done
/busybox mount -t ext4 /dev/vda /new
/busybox mount -t 9p -o trans=virtio,version=9p2000.L results /new/results
exec /busybox switch_root /new /lib/systemd/systemd --unit={UNIT}
"""
_UNIT_FILE: Final = """[Unit]
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate

[Service]
Type=oneshot
ExecStart=/bin/sh /results/command
"""


class GuestFailed(RuntimeError):
    """The guest could not be built, or did not run its command to the end."""


@dataclass(frozen=True)
class Image:
    """The files that QEMU boots from."""

    kernel: Path
    initramfs: Path
    disk: Path


def build(directory: Path, *, cache: Path) -> Image:
    """Writes an image into the empty `directory`. The kernel package is kept in `cache`. Raises GuestFailed."""
    unpacked, release = _debian_kernel(cache)
    image = Image(unpacked / "boot" / f"vmlinuz-{release}", directory / "initramfs", directory / "disk")
    _pack_initramfs(image.initramfs, unpacked, release)
    root = directory / "root"
    _copy_system(root)
    _copy_tree(unpacked / "lib/modules", root / "usr/lib/modules")
    _copy_project(root)
    _configure(root)
    _output("mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-d", str(root), str(image.disk), "16G")  # sparse
    shutil.rmtree(root)
    return image


def _debian_kernel(cache: Path) -> tuple[Path, str]:
    """The directory and release of the current kernel of this machine's Debian. It is unpacked, never installed."""
    found = re.search(r"Depends: (linux-image-(\S+))", _output("apt-cache", "depends", "linux-image-amd64"))
    if found is None:
        raise GuestFailed("apt knows no package linux-image-amd64: run apt-get update, on Debian for x86_64")
    package, release = found.groups()
    if not (cache / package).exists():
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as scratch:
            unpacked = Path(scratch) / "root"
            _output("apt-get", "download", "-q", package, cwd=Path(scratch))
            _output("dpkg", "-x", str(next(Path(scratch).glob("*.deb"))), str(unpacked))
            if not (unpacked / "lib").exists():  # newer packages have their modules in usr/lib
                (unpacked / "lib").symlink_to("usr/lib")
            _output("depmod", "-b", str(unpacked), release)
            unpacked.rename(cache / package)
    return cache / package, release


def _pack_initramfs(archive: Path, kernel: Path, release: str) -> None:
    tree = archive.with_suffix(".tree")
    (tree / "modules").mkdir(parents=True)
    listed = _output("modprobe", "-d", str(kernel), "-S", release, "--show-depends", "-a", *_BOOT_MODULES)
    for number, module in enumerate(dict.fromkeys(re.findall(r"^insmod (.*\.ko\S*)", listed, re.MULTILINE))):
        shutil.copy(module, tree / "modules" / f"{number:02}-{Path(module).name}")  # numbered in load order
    shutil.copy(BUSYBOX, tree / "busybox")
    (tree / "init").write_text(_INIT)
    (tree / "init").chmod(0o755)
    names = "".join(f"{path.relative_to(tree)}\n" for path in sorted(tree.rglob("*")))
    _output(str(BUSYBOX), "cpio", "-o", "-H", "newc", "-F", str(archive), cwd=tree, stdin=names)


def _copy_system(root: Path) -> None:
    """The files of the packages and of their installed dependencies."""
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    vendors = [_output("dpkg-query", "-S", f"*bin/{program}").partition(":")[0] for program in _PROGRAMS]
    others = [f"--no-{kind}" for kind in ("recommends", "suggests", "conflicts", "breaks", "replaces", "enhances")]
    needed = _output("apt-cache", "depends", "--recurse", *others, *_PACKAGES.split(), *vendors).splitlines()
    installed = re.findall(r"^ii +(\S+)", _output("dpkg-query", "-W", "-f=${db:Status-Abbrev} ${Package}\n"), re.M)
    listed = _output("dpkg-query", "-L", *sorted(set(needed) & set(installed))).splitlines()
    files = [Path(line) for line in listed if line.startswith("/")] + [Path("/etc", name) for name in _ETC]
    for file in {Path(os.path.realpath(file.parent), file.name) for file in files}:
        target = root / file.relative_to("/")
        if (file.is_symlink() or file.is_file()) and not str(file).startswith(_NOT_COPIED) and not target.exists():
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(file, target, follow_symlinks=False)


def _copy_project(root: Path) -> None:
    """With their bytecode, which an emulated CPU would take minutes to compile."""
    python = Path(sysconfig.get_path("stdlib")) if sys.base_prefix == "/usr" else Path(sys.base_prefix)
    sources = [_CHECKOUT / name for name in ("agent", "cloudless", "coordinator", "ctl")]
    _output(sys.executable, "-m", "compileall", "-q", *map(str, sources))
    others = [_CHECKOUT / name for name in ("config", "deployments", "test/hosts", "pyproject.toml")]
    for path in (python, Path(sys.prefix), *sources, *others):
        _copy_tree(path, root / path.relative_to("/"))


def _configure(root: Path) -> None:
    for name in ("dev", "proc", "sys", "run", "root", "tmp", "opt", "results", "var/lib", "var/log", "var/tmp"):
        (root / name).mkdir(parents=True, exist_ok=True)
    for name in ("tmp", "var/tmp"):
        (root / name).chmod(0o1777)
    for link in (root / "usr/lib/systemd/system").glob("*.target.wants/*"):
        if link.name not in _EARLY_UNITS:
            link.unlink()
    (root / "etc/systemd/system").mkdir(exist_ok=True)
    (root / "etc/systemd/system" / UNIT).write_text(_UNIT_FILE)
    (root / "etc/machine-id").write_text(f"{1:032x}\n")
    (root / "etc/hostname").write_text("guest\n")
    (root / "etc/hosts").write_text("127.0.0.1 localhost guest\n")


def _copy_tree(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    _output("cp", "--archive", "--no-target-directory", str(source), str(target))


def _output(*command: str, cwd: Path | None = None, stdin: str = "") -> str:
    environment = {**os.environ, "LC_ALL": "C"}
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, cwd=cwd, env=environment, check=False)
    if done.returncode != 0:
        said = done.stderr.strip() or done.stdout.strip()
        raise GuestFailed(f"{shlex.join(command):.200} exited with status {done.returncode}: {said}")
    return done.stdout
