"""Installs the programs that benchmarks compare with or drive, under `build/`.

Debian's packages are only unpacked, because installing some of them starts a service.
Run with the name of a benchmark, it unpacks its peers, or exits with a message if it cannot run here.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cloudless.testing.bench import RESULTS

UNPACKED: Final = RESULTS.parent / "peers"
_ETCD: Final = {"etcd": "etcd-server", "etcdctl": "etcd-client"}
_H2LOAD: Final = {"h2load": "nghttp2-client"}
_NETWORK: Final = {"ip": "iproute2", "nft": "nftables"}
# By benchmark: each program's Debian package.
REQUIRED: Final[Mapping[str, Mapping[str, str]]] = {
    "connections": _NETWORK,
    "failover": _ETCD,
    "grpc_writes": _ETCD | _H2LOAD,
    "ingress": {"haproxy": "haproxy", "wrk": "wrk"},
    "nomad": {"ip": "iproute2", "unshare": "util-linux"},
    "overlay": {"ip": "iproute2"},
    "pull": {"docker-registry": "docker-registry"},
    "raft": _ETCD | _H2LOAD,
    "traversal": _NETWORK,
}


def _output(*command: str | Path, cwd: str | None = None) -> str:
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=True).stdout


def _unpack(program: str, package: str) -> None:
    """Unpacks the package and the dependencies that this machine lacks, and writes a launcher into `UNPACKED/bin`."""
    root, launcher = UNPACKED / package, UNPACKED / "bin" / program
    launcher.parent.mkdir(parents=True, exist_ok=True)
    plan = _output("apt-get", "install", "--simulate", "--no-install-recommends", package)
    with tempfile.TemporaryDirectory() as scratch:
        _output("apt-get", "download", *{package, *re.findall(r"^Inst (\S+)", plan, re.MULTILINE)}, cwd=scratch)
        for archive in Path(scratch).glob("*.deb"):
            _output("dpkg", "-x", archive, root)
    libraries = ":".join(map(str, [root / "usr/lib", *root.glob("**/lib/*-linux-*")]))
    for path in root.glob(f"**/*bin/{program}"):
        launcher.write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={shlex.quote(libraries)} exec {shlex.quote(str(path))} "$@"\n')
        launcher.chmod(0o755)


def _install(programs: Mapping[str, str]) -> None:
    """Puts the programs on this process's PATH, as far as it can."""
    if str(UNPACKED / "bin") not in os.get_exec_path():
        os.environ["PATH"] = os.pathsep.join([*os.get_exec_path(), str(UNPACKED / "bin")])
    for program, package in programs.items():
        if shutil.which(program) or not shutil.which("apt-get"):
            continue
        try:
            _unpack(program, package)
        except subprocess.CalledProcessError as error:
            print(f"cannot unpack {package}: {error.stderr.strip()}; try apt-get update", file=sys.stderr)


def lacking(programs: Mapping[str, str]) -> str:
    """Returns the missing programs and the command that installs their packages, or "" if none is missing."""
    absent = [program for program in programs if shutil.which(program) is None]
    packages = " ".join(dict.fromkeys(programs[program] for program in absent))
    return f"{', '.join(absent)} (apt-get install --no-install-recommends {packages})" if absent else ""


def available(peer: str, programs: Mapping[str, str]) -> bool:
    """Returns whether an optional peer can be measured, after trying to unpack it. Prints what is missing if not."""
    _install(programs)
    if missing := lacking(programs):
        print(f"{peer} is left out: it needs {missing}", file=sys.stderr)
    return not missing


def require(programs: Mapping[str, str]) -> None:
    """Exits with a message if one of the programs is missing and cannot be unpacked."""
    _install(programs)
    if missing := lacking(programs):
        sys.exit(f"this benchmark needs {missing}")


def conda_program(name: str, package: str = "") -> str:
    """Returns a program's path from PATH, or else installs it from conda-forge, by default from the package of the same
    name."""
    prefix = RESULTS.parent / name
    if found := shutil.which(name) or shutil.which(name, path=prefix / "bin"):
        return found
    if not shutil.which("micromamba"):
        sys.exit(f"this benchmark needs {name} on PATH, or micromamba to install it from conda-forge")
    create = ["micromamba", "create", "-y", "-q", "-p", str(prefix), "-c", "conda-forge", package or name]
    if subprocess.run(create).returncode:
        sys.exit(f"this benchmark needs {name}, and micromamba could not install it from conda-forge")
    return str(prefix / "bin" / name)


if __name__ == "__main__":
    require(REQUIRED.get(sys.argv[1], {}))
