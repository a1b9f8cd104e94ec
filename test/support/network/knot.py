"""Knot DNS on loopback. It serves example.org and example.net, and accepts updates that are signed with its key."""

from __future__ import annotations

import base64
import contextlib
import secrets
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import dns.exception
import dns.message
import dns.query

from cloudless.testing.addresses import free_port
from cloudless.testing.fixtures.starting import until_started
from cloudless.testing.missing import missing

_PROGRAM: Final = Path(__file__).parents[3] / "build/knot/usr/sbin/knotd"
_ZONE: Final = "$TTL 60\n@ SOA ns admin 1 3600 600 86400 60\n@ NS ns\nns A 127.0.0.1\n"
_CONFIG: Final = """
server:
  listen: {host}@{port}
  rundir: "{directory}"
  udp-workers: 1
  tcp-workers: 1
  tcp-io-timeout: 60000
  tcp-idle-timeout: 60
control:
  listen: /proc/self/cwd/control  # the whole path may be too long for a socket
database:
  storage: "{directory}"
key:
  - id: fabric
    algorithm: hmac-sha256
    secret: {secret}
acl:
  - id: challenges
    key: fabric
    action: update
    update-type: TXT
template:
  - id: default
    storage: "{directory}"
    acl: challenges
    journal-content: none
    zonefile-sync: -1
zone:
  - domain: example.org
  - domain: example.net
"""


@dataclass(frozen=True)
class Knot:
    host: str
    port: int
    secret: str

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def options(self) -> dict[str, str]:
        """The contents of a secret for `acme.dns_domains`."""
        return {"provider": "rfc2136", "server": self.address, "tsig_key": "fabric", "tsig_secret": self.secret}

    def values(self, name: str, type: str = "TXT") -> list[str]:
        answer = dns.query.tcp(dns.message.make_query(name, type), self.host, 60, self.port).answer
        return sorted(each.to_text().strip('"') for found in answer if found.rdtype.name == type for each in found)


@contextlib.contextmanager
def running_knot(directory: Path, *records: str, host: str = "127.0.0.1", port: int = 0) -> Iterator[Knot]:
    """`records`: more lines of the zone example.org."""
    if not _PROGRAM.exists():
        missing("Knot is not unpacked: run scripts/setup --dev --system")
    knot = Knot(host, port or free_port(), base64.b64encode(secrets.token_bytes(32)).decode())
    directory.mkdir()
    (directory / "example.org.zone").write_text(_ZONE + "\n".join((*records, "")))
    (directory / "example.net.zone").write_text(_ZONE)
    (directory / "knot.conf").write_text(_CONFIG.format(directory=directory, **vars(knot)))
    with (
        (directory / "knot.log").open("wb") as log,
        subprocess.Popen([_PROGRAM, "-c", directory / "knot.conf"], cwd=directory, stdout=log, stderr=log) as process,
    ):
        try:
            until_started(process, lambda: _is_ready(knot), log=directory / "knot.log")
            yield knot
        finally:
            process.kill()


def _is_ready(knot: Knot) -> bool:
    try:
        return all(knot.values(zone, "SOA") for zone in ("example.org", "example.net"))
    except (OSError, EOFError, dns.exception.DNSException):
        return False
