"""Three booted hosts lose power and boot in every order, and two of them serve without a coordinator.

Runs as root in `make test-hosts`. pc and pi are dedicated nodes on one LAN, and vps is lent. A cut drops the writes
that were not synced. The tests of one fabric build on each other, in the order of this file.
"""

import json
import ssl
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import permutations

import httpx
import pytest

from cloudless.core.nodes import offline_boot
from cloudless.release import building, metadata
from cloudless.testing import power_cuts, waiting
from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures.fleet import HOSTS, PASSWORD, Fleet
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, shell_layer

pytestmark = pytest.mark.timeout(1800)
until = partial(waiting.until, timeout_s=240, poll_s=1)

HOME = ("pc", "pi")
TOKEN, KEY = "variable-3f9a61c2", "file-77d0b5e4"
SEALED = "/var/lib/cloudless/agent/sealed"
# web shows its secret and the answer of db, which has its own, a config map and the id that it once gave its volume.
APP = """
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {name: web}
stringData: {token: %(token)s}
---
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {name: db}
stringData: {key: %(key)s}
---
apiVersion: cloudless.dev/v1
kind: ConfigMap
metadata: {name: db}
spec: {data: {mode: configured}}
---
apiVersion: cloudless.dev/v1
kind: Volume
metadata: {name: data}
spec: {size: 64Mi, node: pi}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: db, labels: {app: db}}
spec:
  placement: {nodeSelector: {host: pi}}
  volumes:
    - {name: key, secret: {name: db}}
    - {name: settings, configMap: {name: db}}
    - {name: data, persistent: {name: data}}
  containers:
    - name: main
      image: %(image)s
      ports: [{containerPort: 8080}]
      volumeMounts:
        - {name: key, mountPath: /run/key}
        - {name: settings, mountPath: /settings}
        - {name: data, mountPath: /data}
      command:
        - sh
        - -c
        - |
          [ -s /data/id ] || { cat /proc/sys/kernel/random/uuid >/data/id; busybox sync /data/id /data; }
          echo `cat /run/key/key` `cat /settings/mode` `cat /data/id` >/dev/shm/index.html
          exec httpd -f -p 8080 -h /dev/shm
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: db}
spec: {workload: db, ports: [{port: 8080}]}
---
apiVersion: cloudless.dev/v1
kind: NetworkPolicy
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  ingress: {allow: [{peers: [{replicas: {matchLabels: {app: web}}}]}]}
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {name: home}
spec:
  rules:
    - {host: home.test, service: web}
    - {host: other.test, service: other}
"""
CLIENT = """
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: %(name)s, labels: {app: %(name)s}}
spec:
  placement: {nodeSelector: {host: pc}}
  containers:
    - name: main
      image: %(image)s
      ports: [{containerPort: 8080}]
      env: [{name: TOKEN, valueFrom: {secretKeyRef: {name: web, key: token}}}]
      command:
        - sh
        - -c
        - |
          cd /dev/shm
          while :; do
            echo $TOKEN `busybox timeout 3 busybox wget -qO- http://db:8080/ || echo refused` >next
            busybox mv next index.html
            sleep 1
          done &
          exec httpd -f -p 8080
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: %(name)s}
spec: {workload: %(name)s, ports: [{port: 8080}]}
"""


@dataclass
class House:
    fleet: Fleet
    coordinators: int
    authority: str
    page: str = ""

    def get(self, host: str = "home.test") -> str:
        """The page that pc serves over HTTPS with a valid certificate, or the failure."""
        context, url = ssl.create_default_context(cadata=self.authority), f"https://{self.fleet.net.address('pc')}/"
        try:
            with httpx.Client(verify=context, trust_env=False, timeout=5) as client:
                return client.get(url, headers={"Host": host}, extensions={"sni_hostname": host}).text.strip()
        except httpx.TransportError as error:
            return repr(error)

    def serves(self) -> None:
        until(self.get, lambda page: page == self.page, what="the app's page")
        for _ in range(3):  # the network policy holds
            until(lambda: self.get("other.test"), lambda page: page.startswith(TOKEN), what="the other client")
            assert self.get("other.test") == f"{TOKEN} refused"
            time.sleep(1)

    def features(self) -> dict[str, str]:
        """Of the ready nodes."""
        done = self.fleet.ctl("get", "nodes", "-o", "json", "--request-timeout", "5s", check=False)
        nodes = [each["node"] for each in json.loads(done.stdout)["items"]] if not done.returncode else []
        return {
            node["id"]: each.get("detail", "")
            for node in nodes
            for each in node["device"]["features"]
            if each["name"] == offline_boot.FEATURE and node["state"].lower().endswith("ready")
        }

    def is_whole(self) -> None:
        sealed = {"vps": offline_boot.LENT, **dict.fromkeys(HOME, offline_boot.BY_HOST_KEY)}
        until(self.features, lambda found: found == sealed, what="all nodes")
        write = ("label", "node", "vps", f"boot=b{time.time_ns()}")
        until(lambda: self.fleet.ctl(*write, check=False), lambda done: not done.returncode, what="a write")
        until(self.roles, lambda roles: roles == ["leader", *["voter"] * (self.coordinators - 1)], what="the members")
        self.fleet.ctl("wait", "workload/web", "workload/db", "workload/other", "--for", "ready", "--timeout", "4m")
        self.serves()
        time.sleep(6)  # a node saves its service catalog every 5 s

    def roles(self) -> list[str]:
        done = self.fleet.ctl("cluster", "status", "-o", "json", check=False)
        return sorted(each.get("role", "") for each in json.loads(done.stdout or "{}").get("coordinators", ()))

    def cut(self) -> None:
        on = [name for name in HOSTS if self.fleet.is_on(name)]
        for name in on:
            (self.fleet[name].root / "unsynced").write_text("lost")
            power_cuts.cut_power(self.fleet[name].root / "var/lib/containerd")
        for name in on:
            self.fleet.power_off(name)

    def boot(self, *names: str) -> None:
        """Each agent has started before the next host boots."""
        for name in names:
            self.fleet.power_on(name)
            marker = self.fleet[name].root / "unsynced"
            assert not marker.exists() or not marker.read_text()
            journal = partial(self.fleet[name].run, "journalctl", "-b", "-o", "cat", "-u", "cloudless-agent")
            until(journal, lambda done: "agent.started" in done.stdout, what=f"the agent of {name}")

    def entries(self, name: str) -> int:
        return len(self.fleet[name].run("ls", SEALED, check=False).stdout.split())


@pytest.fixture(scope="module", params=[1, 3], ids=["one", "three"])
def house(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[House]:
    assert not hosts.missing()
    release = building.ensure_release([metadata.this_architecture()], progress=print)
    with hosts.fresh_hosts(tmp_path_factory.mktemp("fleet"), nat=False) as fleet:
        with ExitStack() as stack:  # no boot has the registry
            registry = DebianRegistry(tmp_path_factory.mktemp("registry"), tls=True, host=fleet.net.gateway)
            stack.callback(registry.stop)
            registry.start()
            for name in HOSTS:
                fleet[name].run("tee", "-a", "/etc/ssl/certs/ca-certificates.crt", stdin=registry.authority.read_text())
            fleet.ctl("machine", "init", "vps", "--release", str(release))
            fleet["vps"].run("cloudless-agent", "owner", "set", "--dedicated", "false")
            for name in HOME:
                fleet.ctl("machine", "add", name, "--dedicated", "--label", f"host={name}", stdin=PASSWORD + "\n")
                if request.param == 3:
                    fleet.ctl("machine", "add", name, "--role", "coordinator", stdin=PASSWORD + "\n")
            fleet.ctl("label", "node", "pc", "ingress.cloudless.io/enabled=true")
            words = {"token": TOKEN, "key": KEY, "image": registry.push("hello", "latest", make_image([shell_layer()]))}
            manifests = APP % words + "".join(CLIENT % {**words, "name": name} for name in ("web", "other"))
            fleet.ctl("apply", "-f", "-", "--wait", stdin=manifests)
            house = House(fleet, request.param, fleet.ctl("auth", "bundle").stdout)
            house.page = until(house.get, lambda page: page.startswith(f"{TOKEN} {KEY} configured "), what="the app")
        house.is_whole()
        yield house


@pytest.mark.parametrize("order", list(permutations(HOSTS)), ids="-".join)
def test_the_fabric_returns_in_every_order(house: House, order: tuple[str, ...]) -> None:
    house.cut()
    house.boot(*order[:2])
    if order[2] == "vps":
        house.serves()
    house.boot(order[2])
    house.is_whole()


def test_the_home_nodes_find_each_other_at_new_addresses(house: House) -> None:
    house.cut()
    for name in HOME:
        house.fleet.net.readdress(name)
        subprocess.run([*house.fleet.net.enter(name), "ip", "route", "replace", "default", "dev", "eth0"], check=True)
    house.boot(*HOME)
    house.serves()
    house.boot("vps")
    house.is_whole()


def test_no_secret_is_on_a_disk_in_plain_text(house: House) -> None:
    for name in HOME:
        house.fleet[name].run("sync", "--file-system", "/var/lib/containerd")
        words = ("-e", TOKEN, "-e", KEY, "-e", "http://db:8080/", "-e", "/run/key/key")  # two are in the commands
        search = ["grep", "-zoaF", *words, house.fleet.directory / f"{name}.img"]
        found = set(subprocess.run(search, capture_output=True, text=True, check=True).stdout.split("\0"))
        assert found.isdisjoint((TOKEN, KEY))
    assert house.entries("vps") == 0
    assert f"pc,pi: secrets and certificates are {offline_boot.BY_HOST_KEY}" in (
        house.fleet.ctl("doctor", check=False).stdout
    )


def test_a_key_that_no_longer_unseals_is_replaced_once_a_coordinator_is_back(house: House) -> None:
    house.fleet["pi"].run("sh", "-ec", "rm -f /var/lib/systemd/credential.secret; sync /var/lib/systemd")
    house.cut()
    house.boot(*HOSTS[::-1])
    house.is_whole()
    house.cut()
    house.boot(*HOME)
    house.serves()
    house.boot("vps")
    house.is_whole()


def test_sealed_copies_go_with_their_secret_replica_terms_and_node(house: House) -> None:
    def remain(name: str, count: int) -> None:
        until(lambda: house.entries(name), lambda found: found == count, what=f"{count} sealed files on {name}")

    remain("pc", 4)  # the key, the ingress and a secret of each client
    house.fleet.ctl("delete", "workload", "other")
    remain("pc", 3)
    sizes = partial(house.fleet["pc"].run, "sh", "-c", f"cat {SEALED}/* | wc -c")
    before = int(sizes().stdout)
    house.fleet.ctl("delete", "secret", "web")
    until(lambda: int(sizes().stdout), lambda size: size <= before - len(TOKEN), what="the value to go")
    house.fleet["pc"].run("cloudless-agent", "owner", "set", "--dedicated", "false")
    remain("pc", 0)
    house.fleet.ctl("node", "remove", "pi", "--force", "--abandon-volumes")
    remain("pi", 0)
