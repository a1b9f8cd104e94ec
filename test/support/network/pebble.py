"""Pebble, the ACME test server, with real validation. By default, it and its DNS server listen on loopback."""

from __future__ import annotations

import contextlib
import http.client
import json
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

from cloudless.aio.clock import SystemClock
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.keys import key_pem, new_private_key
from cloudless.testing.addresses import free_port
from cloudless.testing.fixtures.starting import until_started
from cloudless.testing.missing import missing


@dataclass(frozen=True)
class Pebble:
    """It validates at `http_port` of a name's address, which is 127.0.0.1 unless `point` changes it."""

    directory: Path
    port: int
    http_port: int
    management_port: int
    dns_management_port: int

    @property
    def settings(self) -> dict[str, Any]:
        """For a coordinator."""
        return {
            "acme__directory_url": f"https://localhost:{self.port}/dir",
            "acme__agree_to_terms": True,
            "acme__ca_file": self.directory / "ca" / "root.pem",
        }

    def point(self, host: str, address: str) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.dns_management_port, timeout=60)) as dns:
            for path, body in (("/clear-a", {}), ("/add-a", {"addresses": [address]})):
                dns.request("POST", path, json.dumps({"host": host, **body}))
                dns.getresponse().read()

    def root_pem(self) -> str:
        """The root of the certificates that it issues."""
        return self._manage("GET", "/roots/0")

    def suggest_renewal(self, chain_pem: bytes, start: datetime, end: datetime) -> None:
        """Needs `with_ari`."""
        answer = json.dumps({"suggestedWindow": {"start": start.isoformat(), "end": end.isoformat()}})
        leaf = "".join(chain_pem.decode().partition("-----END CERTIFICATE-----\n")[:2])
        self._manage("POST", "/set-renewal-info/", json.dumps({"Certificate": leaf, "ARIResponse": answer}))

    def _manage(self, method: str, path: str, body: str | None = None) -> str:
        context = ssl.create_default_context(cafile=self.directory / "ca" / "root.pem")
        context.check_hostname = False
        connection = http.client.HTTPSConnection("localhost", self.management_port, timeout=60, context=context)
        with contextlib.closing(connection):
            connection.request(method, path, body, {"User-Agent": "cloudless-tests"})
            response = connection.getresponse()
            text = response.read().decode()
        assert response.status == 200, text
        return text

    def logged(self, text: str) -> int:
        return (self.directory / "pebble.log").read_text().count(text)

    @property
    def orders(self) -> int:
        return self.logged("Added order ")


@contextlib.contextmanager
def running_pebble(
    directory: Path,
    *,
    lifetime_s: int = 90 * 86_400,
    resolver: str = "",
    with_ari: bool = False,
    listen: str = "127.0.0.1",
    **config: Any,
) -> Iterator[Pebble]:
    """`config`: more fields of Pebble's configuration. `resolver` replaces its DNS server. Other hosts reach the
    directory at the address `listen`, by the name pebble.test."""
    programs = [shutil.which(name) for name in ("pebble", "pebble-challtestsrv")]
    if programs[0] is None or programs[1] is None:
        missing("pebble is not installed (apt-get install pebble)")
    if with_ari:
        programs[0] = str(Path(__file__).parents[3] / "build/pebble/bin/pebble")
        if not shutil.which(programs[0]):
            missing("Debian's Pebble has no renewal information: run scripts/build-pebble")
    pebble, dns = Pebble(directory, free_port(), free_port(), free_port(), free_port()), f"127.0.0.1:{free_port()}"
    authority, key = CertificateAuthority.create(directory / "ca", "pebble.example", SystemClock()), new_private_key()
    name = "localhost" if listen == "127.0.0.1" else "pebble.test"
    (directory / "tls.crt").write_bytes(authority.sign_host(key.public_key(), name, 86_400_000).chain_pem)
    (directory / "tls.key").write_bytes(key_pem(key))
    config = {
        "listenAddress": f"{listen}:{pebble.port}",
        "managementListenAddress": f"127.0.0.1:{pebble.management_port}",
        "certificate": str(directory / "tls.crt"),
        "privateKey": str(directory / "tls.key"),
        "httpPort": pebble.http_port,
        "tlsPort": free_port(),
        "certificateValidityPeriod": lifetime_s,
        **config,
    }
    (directory / "pebble.json").write_text(json.dumps({"pebble": config}))
    only_dns = ("-http01", "", "-https01", "", "-tlsalpn01", "", "-defaultIPv6", "")
    commands = (
        [programs[1], "-dns01", dns, "-management", f"127.0.0.1:{pebble.dns_management_port}", *only_dns],
        [programs[0], "-config", str(directory / "pebble.json"), "-dnsserver", resolver or dns],
    )
    # By default it sleeps, refuses nonces and reuses authorizations, all at random.
    environment = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
    with contextlib.ExitStack() as stack:
        log = stack.enter_context((directory / "pebble.log").open("ab"))
        for command in commands:
            process = stack.enter_context(subprocess.Popen(command, env=environment, stdout=log, stderr=log))
            stack.callback(process.kill)
        _wait_until_ready(pebble, listen)
        yield pebble


def _wait_until_ready(pebble: Pebble, listen: str) -> None:
    def answers() -> bool:
        pebble.point("ready.example.org", "127.0.0.1")
        pebble.root_pem()
        with contextlib.closing(http.client.HTTPConnection(listen, pebble.port, timeout=60)) as connection:
            connection.connect()
        return True

    until_started(None, answers, log=pebble.directory / "pebble.log", retry=(ConnectionError,))
