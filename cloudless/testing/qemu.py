"""Runs a command on Debian's kernel under QEMU: systemd as init, cgroup v2 only, AppArmor on, no network card.

    python -m cloudless.testing.qemu [--append cgroup_disable=memory] DIRECTORY -- COMMAND...

The CPU is emulated, so KVM is not needed. DIRECTORY receives the command's output, the console and the journal; it is
the only directory of this machine that the guest can reach.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cloudless.testing import guest_image
from cloudless.testing.guest_image import GuestFailed, Image

_COMMAND: Final = """export HOME=/root PYTHONUNBUFFERED=1
{{ uname -srv && cd {directory} && {command}; }} >>/results/output 2>&1
echo $? >/results/status
journalctl --no-pager | cat >/results/journal
"""


def run(image: Image, command: Sequence[str], *, results: Path, append: str = "", timeout_s: float) -> int:
    """Boots, runs `command` in the working directory, copies its output to stdout, and returns its exit status.
    `append` extends the kernel command line. Raises GuestFailed."""
    results.mkdir(parents=True, exist_ok=True)
    (results / "status").unlink(missing_ok=True)
    (results / "output").write_bytes(b"")
    (results / "command").write_text(_COMMAND.format(directory=shlex.quote(os.getcwd()), command=shlex.join(command)))
    options = f"console=ttyS0 panic=-1 systemd.show_status=0 mitigations=off cgroup_no_v1=all {_clock()} {append}"
    arguments = [
        # Nehalem is the oldest model that numpy's wheels run on. Newer ones have AVX, which is slow to emulate.
        *("qemu-system-x86_64", "-accel", "tcg,thread=multi", "-cpu", "Nehalem", "-smp", "2", "-m", "2048"),
        *("-nodefaults", "-display", "none", "-nic", "none", "-no-reboot", "-device", "virtio-rng-pci"),
        *("-serial", f"file:{results / 'console'}", "-append", options),
        *("-kernel", str(image.kernel), "-initrd", str(image.initramfs)),
        *("-drive", f"file={_escaped(image.disk)},format=raw,if=virtio,cache=unsafe"),
        *("-virtfs", f"local,path={_escaped(results)},mount_tag=results,security_model=none"),
    ]
    _follow(arguments, results, timeout_s)
    if not (results / "status").exists():
        raise GuestFailed(f"the guest stopped before its command finished: see {results / 'console'}")
    return int((results / "status").read_text())


def _clock() -> str:
    """Kernel options that keep the TSC as the clock. On a busy host its calibration fails, and the kernel falls back
    to the HPET, each read of which is an access to an emulated device."""
    found = re.search(r"^cpu MHz\s*: ([0-9.]+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return "no_timer_check" + (f" tsc=reliable tsc_early_khz={round(float(found[1]) * 1000)}" if found else "")


def _follow(arguments: Sequence[str], results: Path, timeout_s: float) -> None:
    """Runs QEMU until the guest powers off, and copies the command's output to stdout meanwhile."""
    deadline = time.monotonic() + timeout_s
    with subprocess.Popen(arguments, stdin=subprocess.DEVNULL) as qemu, (results / "output").open("rb") as output:
        try:
            while True:
                running = qemu.poll() is None
                sys.stdout.buffer.write(output.read())
                sys.stdout.buffer.flush()
                if not running:
                    return
                if time.monotonic() > deadline:
                    raise GuestFailed(f"the guest did not finish in {timeout_s:.0f} s: see {results / 'console'}")
                time.sleep(0.5)
        finally:
            qemu.kill()


def _escaped(path: Path) -> str:
    """QEMU separates options by commas, and reads a doubled one as text."""
    return str(path).replace(",", ",,")


def main() -> int:
    parser = argparse.ArgumentParser("qemu", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--append", default="", help="added to the kernel command line")
    parser.add_argument("--timeout", type=float, default=1800, help="seconds until the guest is killed")
    parser.add_argument("directory", type=Path, help="for the results; the kernel is cached beside it")
    parser.add_argument("command", nargs="+")
    given = parser.parse_args()
    results = given.directory.resolve()
    results.mkdir(parents=True, exist_ok=True)
    try:
        with tempfile.TemporaryDirectory(dir=results.parent, prefix="image-") as scratch:
            image = guest_image.build(Path(scratch), cache=results.parent)
            return run(image, given.command, results=results, append=given.append, timeout_s=given.timeout)
    except GuestFailed as error:
        print(f"error: {error}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
