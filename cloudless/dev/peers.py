"""The programs that benchmarks compare with or drive: installs them where that is harmless, and names the others.

`python -m cloudless.dev.peers NAME` exits with a message if that benchmark cannot run here.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Mapping
from typing import Final

from cloudless.dev.bench import RESULTS

_ETCD: Final = {"etcd": "etcd-server"}
_H2LOAD: Final = {"h2load": "nghttp2-client"}
_NETWORK: Final = {"ip": "iproute2", "nft": "nftables"}
# By benchmark: each program's Debian package. They are not installed unasked, since some start a service.
REQUIRED: Final[Mapping[str, Mapping[str, str]]] = {
    "connections": _NETWORK,
    "failover": {**_ETCD, "etcdctl": "etcd-client"},
    "grpc_writes": _ETCD | _H2LOAD,
    "ingress": {"haproxy": "haproxy", "wrk": "wrk"},
    "nomad": {"ip": "iproute2", "unshare": "util-linux"},
    "overlay": {"ip": "iproute2"},
    "pull": {"docker-registry": "docker-registry"},
    "raft": _ETCD | _H2LOAD,
    "traversal": _NETWORK,
}


def lacking(programs: Mapping[str, str]) -> str:
    """Which of the programs are missing, and the command that installs their packages; empty if none is."""
    absent = [program for program in programs if shutil.which(program) is None]
    packages = " ".join(dict.fromkeys(programs[program] for program in absent))
    return f"{', '.join(absent)} (apt-get install --no-install-recommends {packages})" if absent else ""


def available(peer: str, programs: Mapping[str, str]) -> bool:
    """Whether an optional peer can be measured; says what is missing if not."""
    if missing := lacking(programs):
        print(f"{peer} is left out: it needs {missing}", file=sys.stderr)  # noqa: T201
    return not missing


def conda_program(name: str) -> str:
    """The program from PATH, or from conda-forge's package of that name, installed under `build/`."""
    prefix = RESULTS.parent / name
    if found := shutil.which(name) or shutil.which(name, path=prefix / "bin"):
        return found
    if not shutil.which("micromamba"):
        sys.exit(f"this benchmark needs {name} on PATH, or micromamba to install it from conda-forge")
    if subprocess.run(["micromamba", "create", "-y", "-q", "-p", str(prefix), "-c", "conda-forge", name]).returncode:
        sys.exit(f"this benchmark needs {name}, and micromamba could not install it from conda-forge")
    return str(prefix / "bin" / name)


if __name__ == "__main__" and (needed := lacking(REQUIRED.get(sys.argv[1], {}))):
    sys.exit(f"this benchmark needs {needed}")
