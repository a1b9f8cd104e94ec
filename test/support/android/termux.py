"""Lays out the files of Android and Termux. Programs are links to Debian's, which `enter` mounts at /.debian."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.proot import launcher

FILES: Final = "/data/data/com.termux/files"
HOME, PREFIX = f"{FILES}/home", f"{FILES}/usr"
ENVIRONMENT: Final = {
    "HOME": HOME,
    "PREFIX": PREFIX,
    "PATH": f"{PREFIX}/bin",
    "TMPDIR": f"{PREFIX}/tmp",  # noqa: S108
    "SHELL": f"{PREFIX}/bin/bash",
    "LANG": "en_US.UTF-8",
    "TERMUX_VERSION": "0.118.3",
    "ANDROID_ROOT": "/system",
    "ANDROID_DATA": "/data",
}

# Of the packages in Termux's bootstrap archive. It has no ldd, getconf, getent, Python or proot.
_PROGRAMS: Final = """
    awk basename bash cat chmod cmp cp curl cut date dd df diff dirname du echo env false find flock grep gzip head id
    install kill ln ls mkdir mkfifo mktemp mv nice nproc od pgrep printf ps pwd readlink realpath rm rmdir script sed
    seq setsid sh sha256sum sleep sort stat sync tail tar tee test timeout touch tr true uname uniq wc xargs
"""
_NOTED: Final = f'echo "${{0##*/}}" "$@" >>{FILES}/calls'
# Termux:API's scripts take no argument, and print the app's answer. Without the app, they wait forever.
_OF_API: Final = f"""[ $# = 0 ] || {{ echo "${{0##*/}}: too many arguments"; exit 1; }}
[ -e {FILES}/api/%s ] || exec sleep 600
cat {FILES}/api/%s"""
_STAND_INS: Final = {
    "termux-battery-status": _OF_API % ("BatteryStatus", "BatteryStatus"),
    "termux-wifi-connectioninfo": _OF_API % ("WifiConnectionInfo", "WifiConnectionInfo"),
    "termux-wake-lock": _NOTED,
    "termux-wake-unlock": _NOTED,
    "getprop": 'exec /system/bin/getprop "$@"',
    "pkg": f"""{_NOTED}
[ "$1 $2" = 'install -y' ] || exit 1
shift 2
for package; do
  [ -d {FILES}/packages/$package ] || {{ echo "E: Unable to locate package $package" >&2; exit 100; }}
  cp -R {FILES}/packages/$package/. {PREFIX}
done""",
}
# `getprop NAME [DEFAULT]` prints the default, or an empty line, for a property that is not set.
_GETPROP: Final = f"""#!/system/bin/sh
value=${{2:-}}
[ ! -s "{FILES}/properties/$1" ] || read -r value <"{FILES}/properties/$1"
echo "$value"
"""


def install(directory: Path, uid: int) -> None:
    """`directory`/files becomes Termux's directory, and `directory`/system Android's."""
    files, system = directory / "files", directory / "system"
    for name in ("home", "usr/bin", "usr/tmp", "api", "properties"):
        (files / name).mkdir(parents=True)
    (directory / "root").mkdir()
    for name in _PROGRAMS.split():
        (files / "usr/bin" / name).symlink_to(_of_debian(name))
    for name, script in _STAND_INS.items():
        _write(files / "usr/bin" / name, f"#!{PREFIX}/bin/sh\n{script}\n")
    _write(files / "usr/etc/resolv.conf", "")  # Termux's names a public server, which knows no name of the LAN
    _add_packages(files / "packages")
    _write(system / "etc/hosts", "127.0.0.1 localhost\n::1 ip6-localhost\n")
    _write(system / "bin/getprop", _GETPROP)
    _write(system / "build.prop", "")
    (system / "build.prop").chmod(0o600)
    (system / "bin/sh").symlink_to(_of_debian("sh"))
    for path in (files, *files.rglob("*")):
        os.lchown(path, uid, uid)


def _add_packages(packages: Path) -> None:
    for name in ("glibc-repo", "gcc-libs-glibc", "libseccomp-glibc", "termux-api", "proot/bin"):
        (packages / name).mkdir(parents=True)
    _write(packages / "glibc/glibc/lib/ld-linux-aarch64.so.1", "")
    _write(packages / "patchelf/bin/patchelf", f'#!{PREFIX}/bin/sh\n[ "$1" = --set-interpreter ] && echo "$2" >"$3"\n')
    (libexec := packages / "proot/libexec").mkdir()
    if proot := os.environ.get("TERMUX_PROOT"):
        # Here seccomp denies links, not SELinux. Its error would outrank the filter by which proot intercepts them.
        shutil.copy(proot, libexec / "proot")
        start = f"PROOT_NO_SECCOMP=1 exec {PREFIX}/libexec/proot"
    elif shutil.which("proot"):  # Debian's would write its loader to /tmp; Termux's package has it as a file
        launcher.find(libexec)
        start = f"PROOT_LOADER=${{PROOT_LOADER:-{PREFIX}/libexec/loader}} exec {_of_debian('proot')}"
    else:
        return
    _write(packages / "proot/bin/proot", f'#!{PREFIX}/bin/sh\n{start} "$@"\n')


def _of_debian(name: str) -> str:
    return f"/.debian/{Path('/usr/bin', name).resolve().name}"


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)
