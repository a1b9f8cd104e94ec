"""A coordinator's address changes: real processes on a LAN of network namespaces, each method with the others off."""

import dataclasses
import json
import os
import re
import sys
import sysconfig
import time
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from cloudless import contexts
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.dev.fabric import AgentPlan
from cloudless.discovery import choice
from cloudless.identity import credentials
from cloudless.identity.tokens import peek
from cloudless.testing.fixtures.lan import USER, home_network, lan_fabric
from cloudless.testing.missing import missing
from cloudless.testing.releases import new_key, tiny_release

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

DEFAULT = ",".join(choice.METHODS)
AVAHI = Path(__file__).parents[2] / "build/avahi"


def node(name="n1", *, overlay=False, **settings):
    runtimes = ("containerd", "process") if overlay else ("process",)
    flags = {"runtime-cgroup-prefix": f"lan{os.getpid():x}-{name}", **settings}
    return AgentPlan(name, int(name[1:]), runtimes=runtimes, settings=flags)


@contextmanager
def running(tmp_path, methods, *plans, hosts=(), named=False, settings=None):
    with (
        home_network(tmp_path, ["c1", *hosts, *(plan.name for plan in plans)], named=named) as lan,
        lan_fabric(tmp_path / "fabric", lan, methods=methods, agents=plans) as fabric,
    ):
        fabric.coordinator_settings = {**fabric.coordinator_settings, **(settings or {})}
        fabric.start_coordinator()
        fabric.join(*plans)
        yield fabric


def restart_elsewhere(fabric):
    fabric.stop_coordinator()
    address = fabric.lan.lease("c1")
    fabric.start_coordinator()
    return address


def in_context(fabric):
    return contexts.load(fabric.context_file).get().coordinators


def set_context(fabric, *addresses):

    found = contexts.load(fabric.context_file)
    found.merge(dataclasses.replace(found.get(), coordinators=addresses)).save(fabric.context_file)


@pytest.mark.soak
def test_a_node_and_the_cli_find_a_restarted_coordinator_over_mdns(tmp_path):
    with running(tmp_path, "mdns", node()) as fabric:
        (old,), tunnel = in_context(fabric), "127.0.0.1:18443"
        set_context(fabric, old, tunnel)
        new = restart_elsewhere(fabric)
        said = []
        fabric.wait_for(
            lambda: said.append(fabric.ctl("get", "nodes", check=False)) or not said[-1].returncode, what="ctl"
        )
        assert f"address has changed from {old} to {new}:8443; saved in context" in said[-1].stderr
        assert in_context(fabric) == (f"{new}:8443", tunnel)
        fabric.wait_session("n1", at=[new])
        assert fabric.found_by("n1") == {"mdns"}
        assert "zeroconf" not in Path(f"/proc/{fabric.pid('agent-n1')}/maps").read_text()


@pytest.mark.soak
def test_a_running_coordinator_calls_its_nodes_and_advertises_its_new_address(tmp_path):
    plans = node("n1"), node("n2", overlay=True), node("n3", overlay=True)
    with running(tmp_path, "calls", *plans, hosts=["n4"]) as fabric:
        fabric.stop("agent-n3")
        old, new = fabric.lan.address("c1"), fabric.lan.lease("c1")
        fabric.start_agent(plans[2])
        for plan in plans:
            fabric.wait_session(plan.name, at=[new])
            assert fabric.found_by(plan.name) == {"calls"}
        set_context(fabric, f"{new}:8443")
        token = json.loads(fabric.ctl("token", "create", "-o", "json").stdout)["jwt"]
        assert peek(token).endpoints == (f"{new}:8442",)
        tiny_release(fabric.directory / "release", new_key(fabric.directory))
        with closing(App(environment={"CLOUDLESS_CONFIG": str(fabric.context_file)})) as app:
            upload(app, fabric.directory / "release", current=True)
        line = fabric.ctl("join").stdout
        assert (f"{old}:" in line, f"{new}:" in line) == (False, True)
        fabric.join(node("n4"))
        fabric.kill("agent-n4")
        fabric.purge_agent(node("n4"))
        # The address is stored, so a restart needs no search.
        fabric.discovery = {"CLOUDLESS_DISCOVERY_METHODS": ""}
        fabric.stop("agent-n1")
        fabric.log_file("agent-n1").unlink()
        fabric.join(plans[0])


@pytest.mark.soak
def test_the_host_name_leads_nodes_and_the_cli_to_the_new_address(tmp_path):
    with running(tmp_path, "name", node(), named=True) as fabric:
        fabric.wait_for(lambda: fabric.ctl("get", "nodes") and "c1:8443" in in_context(fabric), what="the name")
        new = restart_elsewhere(fabric)
        fabric.wait_for(lambda: len(fabric.events("agent-n1", "session.established")) > 1, what="a new session")
        fabric.ctl("get", "nodes")
        assert set(in_context(fabric)) == {f"{new}:8443", "c1:8443"}
        assert not fabric.found_by("n1")


@pytest.mark.soak
def test_a_peer_tells_a_node_where_the_coordinator_is(tmp_path):
    told = node("n2", overlay=True, **{"discovery-methods": "peers,calls"})
    with running(tmp_path, "peers", node(overlay=True), told, settings={"discovery-methods": "calls"}) as fabric:
        fabric.wait_for(lambda: all(fabric.events(f"agent-{n}", "mesh.started") for n in ("n1", "n2")), what="meshes")
        new = restart_elsewhere(fabric)
        fabric.wait_session("n1", at=[new])
        assert fabric.found_by("n1") == {"peers"}


@pytest.mark.soak
def test_an_agent_and_the_cli_on_the_coordinators_machine_use_localhost(tmp_path):
    with running(tmp_path, "localhost", hosts=["n1"]) as fabric:
        lan, enter = fabric.lan, fabric.lan.enter
        lan.enter = lambda name: enter("c1")
        fabric.join(node())
        new = lan.lease("c1")
        fabric.wait_session("n1", at=["127.0.0.1", new])
        assert f"to {new}:8443" in fabric.ctl("get", "nodes").stderr
        assert in_context(fabric) == (f"{new}:8443",)
        fabric.kill("agent-n1")
        fabric.purge_agent(node())


_CLIENTS = """
import asyncio, sys
from cloudless.client import AsyncClient, Client

async def count():
    async with AsyncClient.from_context(config_file=sys.argv[1]) as client:
        return len(await client.nodes.list())

with Client.from_context(config_file=sys.argv[1]) as client:
    print(len(client.nodes.list()), asyncio.run(count()))
"""


@pytest.mark.soak
def test_the_python_clients_find_the_coordinator_unless_mdns_is_off(tmp_path):
    with running(tmp_path, "mdns", node()) as fabric:
        new = fabric.lan.lease("c1")
        fabric.wait_session("n1", at=[new])
        program = (sys.executable, "-c", _CLIENTS, str(fabric.context_file))
        assert fabric.lan.run(USER, "env", "CLOUDLESS_DISCOVERY_METHODS=mdns", *program) == "1 1\n"
        with pytest.raises(AssertionError, match="no coordinator answers"):
            fabric.lan.run(USER, "env", "CLOUDLESS_DISCOVERY_METHODS=", *program)


@pytest.mark.soak
def test_doctor_names_the_changed_address_when_nodes_cannot_find_it(tmp_path):
    with running(tmp_path, "mdns", node(**{"discovery-methods": ""})) as fabric:
        (old,) = in_context(fabric)
        new = restart_elsewhere(fabric)

        def findings():
            found = {each["check"]: each for each in json.loads(fabric.ctl("doctor", "-o", "json", check=False).stdout)}
            return "node n1" in found and "address" in found and "Ready" not in found["node n1"]["text"] and found

        found = fabric.wait_for(findings, what="the node to be missed", timeout_s=120)
        assert f"changed from {old}, and it advertises {new}:8443" in found["address"]["text"]
        assert "coordinator's address changed" in found["node n1"]["text"]
        assert "cloudless-agent doctor" not in json.dumps(found)
        assert found["reachable"]["text"] == "c1 answers"
        assert in_context(fabric) == (f"{new}:8443",)


@pytest.mark.soak
def test_an_expired_node_returns_behind_a_new_router_with_another_fabric_at_the_old_address(tmp_path):
    settings = {"identity-node-certificate-ttl": "30s"}
    with running(tmp_path, DEFAULT, node(), hosts=["c2"], settings=settings) as fabric:
        lan, old = fabric.lan, fabric.lan.address("c1")
        fabric.stop("agent-n1")
        identity = fabric.directory / "agents/n1"
        (identity / "join.token").unlink()
        lan.new_router()
        expiry_s = credentials.load(identity / "identity").expires_at_ms / 1000
        with lan_fabric(tmp_path / "other", lan, methods=DEFAULT) as other:
            lan.run("c2", "ip", "address", "add", f"{old}/32", "dev", "eth0")
            lan.run("n1", "ip", "route", "add", old, "dev", "eth0")
            other.spawn_coordinator("c2")
            other.wait_for(lambda: time.time() > expiry_s, what="the expiry", timeout_s=120)
            fabric.start_agent(node())
            fabric.wait_session("n1", at=[lan.address("c1")], timeout_s=180)
        assert {each["coordinator"] for each in fabric.events("agent-n1", "discovery.found")} == {
            f"{lan.address('c1')}:8443"
        }


@pytest.mark.soak
def test_three_coordinators_survive_a_move_of_each_and_then_a_new_router(tmp_path):
    members = ["c1", "c2", "c3"]
    with running(tmp_path, "mdns", node(), hosts=members[1:]) as fabric:
        lan = fabric.lan
        for name in members[1:]:
            fabric.add_coordinator(
                name, token=json.loads(fabric.ctl("cluster", "add", name, "-o", "json").stdout)["jwt"]
            )

        def settled():
            done = fabric.ctl("cluster", "status", "-o", "json", check=False)
            views = json.loads(done.stdout)["coordinators"] if not done.returncode else []
            voters = [view["coordinator"] for view in views if view["role"] in ("leader", "voter")]
            return [(*each["apiAddresses"], each["memberAddress"]) for each in voters] == [
                (f"{lan.address(name)}:8443", f"{lan.address(name)}:8444") for name in members
            ]

        fabric.wait_for(settled, what="three voters", timeout_s=120)
        for name in members:  # one of them is the leader
            lan.lease(name)
            fabric.wait_for(settled, what=f"{name} at its new address", timeout_s=120)
        lan.new_router()
        fabric.wait_for(settled, what="all at their new addresses", timeout_s=120)
        fabric.wait_session("n1", at=[lan.address(name) for name in members])
        fabric.ctl("token", "create")


_WITH_AVAHI = """
mount -t tmpfs none /run; mkdir /run/dbus /run/avahi-daemon
for f in passwd group; do (cat /etc/$f; echo avahi:x:70:70::/:) >/run/$f; mount --bind /run/$f /etc/$f; done
dbus-daemon --config-file="$1/bus.conf" --fork --print-pid >/dev/null
"$2/usr/sbin/avahi-daemon" -f "$1/avahi.conf" --no-drop-root --no-chroot --no-rlimits &
until "$2/usr/bin/avahi-browse" -t _none._tcp; do sleep 0.2; done
"$2/usr/bin/avahi-browse" -p -r _cloudless._tcp >"$1/browsed" &
for port in $(seq 9001 9008); do "$2/usr/bin/avahi-publish" -s "forged$port" _cloudless._tcp $port "fabric=$3" & done
wait
"""
_BUS = """<busconfig><listen>unix:path=/run/dbus/system_bus_socket</listen><policy context="default">
<allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>"""
_ASK = """
import socket, sys
asking = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
asking.bind((sys.argv[1], 0))
asking.settimeout(3)
asking.sendto(b"\\0\\1\\0\\0\\0\\1" + bytes(6) + b"\\12_cloudless\\4_tcp\\5local\\0\\0\\14\\0\\1", (sys.argv[2], 5353))
try:
    print(len(asking.recv(9000)))
except TimeoutError:
    print(0)
"""


@pytest.mark.soak
def test_avahi_reads_the_announcement_and_its_forged_ones_mislead_nobody(tmp_path):
    if not (AVAHI / "usr/sbin/avahi-daemon").exists():
        missing("Avahi, which `scripts/setup --dev --system` unpacks")
    (tmp_path / "bus.conf").write_text(_BUS)
    (tmp_path / "avahi.conf").write_text("[server]\nuse-ipv6=no\n[wide-area]\nenable-wide-area=no\n")
    with running(tmp_path, "mdns", node(), hosts=["other"]) as fabric:
        lan, browsed = fabric.lan, tmp_path / "browsed"
        (tag,) = choice.fabric_tags(contexts.load(fabric.context_file).get().credentials().bundle_pem)
        # In its own PID namespace, so that everything ends with the shell.
        apart = ["unshare", "-m", "-p", "--kill-child", "sh", "-c", _WITH_AVAHI, "-", str(tmp_path), str(AVAHI), tag]
        libraries = AVAHI / "usr/lib" / sysconfig.get_config_var("MULTIARCH")
        fabric.spawn("avahi", [*lan.enter("other"), *apart], environment={"LD_LIBRARY_PATH": str(libraries)})

        def resolved():
            record = rf'^=;eth0;IPv4;cloudless-\w+;_cloudless._tcp;local;.*;{lan.address("c1")};8443;"fabric={tag}"$'
            return browsed.exists() and re.search(record, browsed.read_text(), re.MULTILINE)

        fabric.wait_for(resolved, what="Avahi to resolve the coordinator", process="avahi")
        expected = {f"{lan.address('c1')}:8443", *(f"{lan.address('other')}:{port}" for port in range(9001, 9009))}
        query = (sys.executable, "-m", "cloudless.discovery.mdns")
        fabric.wait_for(lambda: set(lan.run(USER, *query, tag).split()) == expected, what="Avahi's records")
        assert not lan.run(USER, *query, "another")

        lan.run(USER, "ip", "address", "add", "203.0.113.5/32", "dev", "eth0")
        lan.run("c1", "ip", "route", "add", "203.0.113.5", "dev", "eth0")
        assert int(lan.run(USER, sys.executable, "-c", _ASK, lan.address(USER), lan.address("c1")))
        assert not int(lan.run(USER, sys.executable, "-c", _ASK, "203.0.113.5", lan.address("c1")))

        new = lan.lease("c1")
        fabric.wait_session("n1", at=[new])
        assert [each["coordinator"] for each in fabric.events("agent-n1", "discovery.found")] == [f"{new}:8443"]
