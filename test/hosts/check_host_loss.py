"""PostgreSQL on three hosts that were set up with only the README's commands. Each host is destroyed in turn.

The user follows the notification, or docs/recovery.md if the coordinator is gone too. Runs as root in
`make test-hosts`. The tests build on each other, in the order of this file.
"""

import http.server
import json
import re
import shlex
import tarfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.release import building, metadata
from cloudless.testing import waiting
from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures.fleet import PASSWORD, Fleet
from cloudless.testing.fixtures.registry import DebianRegistry, RemoteImage, make_image
from cloudless.testing.images.postgres_image import DATA, build_postgres_image

pytestmark = pytest.mark.timeout(1800)

LOST_S_MAX = 75  # a standby's interval, and its update
INSERT = "create table if not exists rows (at timestamptz); insert into rows values (now())"
COMPOSE = f"""
name: shop
services:
  db:
    image: {{image}}
    restart: always
    environment: [POSTGRES_PASSWORD=example]
    volumes: ["data:{DATA}"]
  writer:
    image: {{image}}
    restart: always
    init: true
    tmpfs: [{DATA}]
    environment: [PGHOST=db, PGUSER=postgres, PGPASSWORD=example, PGCONNECT_TIMEOUT=5]
    entrypoint: [sh, -c, "while sleep 1; do timeout 10 psql -qc '{INSERT}'; done"]
volumes:
  data:
"""
until = partial(waiting.until, timeout_s=420, poll_s=2, retry=(AssertionError,))


@dataclass
class Home:
    fleet: Fleet
    release: Path
    authority: str  # of the registry
    messages: list[str]  # that the user's webhook has received
    recovery_key: str = ""

    def add(self, name: str) -> None:
        self.fleet.ctl("machine", "add", name, stdin=PASSWORD + "\n" if name == "pc" else "")

    def prepare(self, name: str) -> None:
        self.fleet[name].run("tee", "-a", "/etc/ssl/certs/ca-certificates.crt", stdin=self.authority)

    def replace(self, name: str) -> None:
        self.fleet.replace(name)
        self.prepare(name)

    def status(self) -> dict[str, Any]:
        return dict(json.loads(self.fleet.ctl("get", "volume", "shop-data", "-o", "json").stdout)["items"][0]["status"])

    def rows(self) -> list[float]:
        """The time of each."""
        query = "select extract(epoch from at) from rows order by at"
        answer = self.fleet.ctl("exec", "workload/shop-db", "--", "psql", "-U", "postgres", "-Atc", query)
        return [float(each) for each in answer.stdout.split()]

    def await_rows(self, after_s: float = 0) -> list[float]:
        """Waits for a row that is newer than this time, and than the call."""
        after_s = max(after_s, time.time())
        return list(until(self.rows, lambda rows: rows and rows[-1] > after_s, what="new rows"))

    def await_standby(self, *, on: set[str]) -> None:
        now_ms = time.time() * 1000
        until(
            lambda: self.status().get("standby", {}),
            lambda standby: standby.get("nodeId") in on and int(standby.get("syncedAtMs", 0)) > now_ms,
            what="a current standby",
        )

    def destroy_with_database(self, name: str) -> float:
        """Late in the standby's interval, when most would be lost. Returns the time."""
        if self.status()["node"] != name:
            self.fleet.ctl("volume", "move", "shop-data", "--to", name)
        self.await_rows()
        self.await_standby(on=set(hosts.HOSTS) - {name})
        self.await_rows(int(self.status()["standby"]["syncedAtMs"]) / 1000 + 50)
        self.fleet.power_off(name)
        return time.time()

    def check_loss(self, destroyed_at_s: float) -> None:
        rows = self.await_rows()
        lost_s = destroyed_at_s - max(each for each in rows if each < destroyed_at_s)
        print(f"lost {lost_s:.0f} s of rows")
        assert lost_s <= LOST_S_MAX


def postgres(directory: Path) -> RemoteImage:
    with tarfile.open(build_postgres_image(directory / "postgres.tar", "postgres:test")) as archive:
        files = {each.name: archive.extractfile(each).read() for each in archive}
    layers = [files[name] for name in json.loads(files["manifest.json"])[0]["Layers"]]
    return make_image(layers, settings=json.loads(files["config.json"])["config"])


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Home]:
    assert not hosts.missing()
    release = building.ensure_release([metadata.this_architecture()], progress=print)
    messages: list[str] = []

    class Webhook(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_: object) -> None:
            pass

        def do_POST(self) -> None:
            messages.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
            self.send_response(204)
            self.end_headers()

    with ExitStack() as stack:
        fleet = stack.enter_context(hosts.fresh_hosts(tmp_path_factory.mktemp("fleet")))
        registry = DebianRegistry(tmp_path_factory.mktemp("registry"), tls=True, host=fleet.net.gateway)
        stack.callback(registry.stop)
        registry.start()
        server = stack.enter_context(http.server.ThreadingHTTPServer((fleet.net.gateway, 0), Webhook))
        threading.Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)
        image = registry.push("postgres", "1", postgres(tmp_path_factory.mktemp("image")))
        (fleet.directory / "compose.yaml").write_text(COMPOSE.format(image=image))
        home = Home(fleet, release, registry.authority.read_text(), messages)
        for name in hosts.HOSTS:
            home.prepare(name)
        created = fleet.ctl("machine", "init", "vps", "--release", str(release))
        home.recovery_key = re.findall(r"CLRK1-\S+", created.stdout)[0]
        home.add("pc")
        home.add("pi")
        fleet.ctl("notify", "add", "hook", f"http://{fleet.net.gateway}:{server.server_port}/")
        yield home


def test_the_database_is_protected_without_a_setting(home: Home) -> None:
    said = home.fleet.ctl("compose", "-f", str(home.fleet.directory / "compose.yaml"), "up", "-d").stderr
    assert re.search(r"^protection: a standby .* and hourly snapshots for data$", said, re.MULTILINE), said
    home.await_rows()
    home.await_standby(on=set(hosts.HOSTS))
    until(lambda: "Ready" in home.fleet.ctl("volume", "snapshots", "shop-data").stdout, what="a snapshot")
    status = home.fleet.ctl("backup", "status").stdout
    assert ("Unprotected" in status, "vps, coordinator c1" in status) == (False, True), status


def test_the_notification_brings_the_database_back(home: Home) -> None:
    destroyed_at_s = home.destroy_with_database("pc")
    pattern = re.compile(r"cloudlessctl (volume failover --node \w+)")
    command = shlex.split(until(lambda: pattern.findall("".join(home.messages)), what="the notification")[0])
    assert "add --yes" in home.fleet.ctl(*command, check=False).stderr
    home.fleet.ctl(*command, "--yes")
    home.check_loss(destroyed_at_s)
    home.fleet.ctl("node", "remove", "pc", "--force", "--abandon-volumes")
    home.replace("pc")
    home.add("pc")


def test_the_loss_of_the_standbys_host_loses_nothing(home: Home) -> None:
    if home.status()["node"] == "pi":
        home.fleet.ctl("volume", "move", "shop-data", "--to", "pc")
    third = ({"vps", "pc"} - {home.status()["node"]}).pop()
    if home.status().get("standby", {}).get("nodeId") != "pi":
        home.fleet.ctl("drain", third)
        home.await_standby(on={"pi"})
        home.fleet.ctl("uncordon", third)
    before = home.await_rows()
    home.fleet.power_off("pi")
    assert home.await_rows()[: len(before)] == before
    until(lambda: home.fleet.ctl("node", "remove", "pi", "--force"), what="the removal")
    home.await_standby(on={third})
    home.replace("pi")
    home.add("pi")


def test_the_manual_brings_back_the_coordinator_and_the_database(home: Home) -> None:
    fleet = home.fleet
    fleet.ctl("label", "node", "vps", "network.cloudless.io/node-ports=false")
    destroyed_at_s = home.destroy_with_database("vps")
    home.replace("vps")
    recover = ("machine", "init", "vps", "--recover", fleet.net.address("pc"), "--release", str(home.release))
    attempt = partial(fleet.ctl, *recover, stdin=home.recovery_key + "\n")
    # The nodes take a moment to notice the loss, and the command refuses until then.
    said = until(
        lambda: attempt(check=False).stderr, lambda text: "imported" in text, what="the recovery", timeout_s=180
    )
    assert "`cloudlessctl volume failover --node vps`" in said
    until(lambda: fleet.ctl("get", "nodes", "pc", "pi").stdout.count(" Ready ") == 2, what="the nodes")
    fleet.ctl("storage", "resume")
    until(lambda: fleet.ctl("volume", "failover", "--node", "vps", "--yes"), what="the failover", timeout_s=90)
    home.check_loss(destroyed_at_s)
    fleet.ctl("node", "remove", "vps", "--force", "--abandon-volumes")
    assert "stay closed on vps" in attempt().stderr
    assert "no coordinator has the files" not in fleet.ctl("doctor", check=False).stdout
    home.await_standby(on=set(hosts.HOSTS))
