"""NAT traversal between real agent processes behind real NATs."""

import json
import re
from itertools import combinations

import pytest

from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.routers import CONE, RESTRICTED, SYMMETRIC
from cloudless.testing.fixtures.traversal import fabric_behind_nats, needs_relay, server_program, way

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(300)]

# `scripts/bench traversal` covers all combinations
KINDS = {"n1": RESTRICTED, "n2": RESTRICTED, "n3": SYMMETRIC}


def nat(fabric, name):
    """The NAT type that a node reports."""
    found = json.loads(fabric.ctl("network", "doctor", name, "-o", "json", check=False).stdout)
    (text,) = (each["text"] for each in found if each["check"] == "nat")
    return re.search(r"none|cone|symmetric|unknown|$", text)[0]


def test_every_node_pair_finds_the_best_path(tmp_path):
    require_containerd()  # it has the same prerequisites as namespaces and a TUN device
    with fabric_behind_nats(tmp_path, KINDS, tag="trav") as fabric:
        for one, other in combinations(KINDS, 2):
            relayed = needs_relay(KINDS[one], KINDS[other])
            fabric.wait_for(
                lambda one=one, other=other, relayed=relayed: way(fabric, one, other).relayed is relayed,
                what=f"{one} to reach {other} {'through the relay' if relayed else 'directly'}",
                timeout_s=60,
                retry=(CloudlessError,),
            )
        shown = fabric.ctl("network", "path", "n1", "n2").stdout
        assert shown.startswith("n1 reaches n2 through NAT traversal at "), shown
        shown = fabric.ctl("network", "path", "n2", "n3").stdout
        assert shown.startswith(f"n2 reaches n3 through the relay at {fabric.address()}, "), shown
        if server_program("turnserver"):  # detecting the NAT type needs two servers
            fabric.wait_for(
                lambda: {name: nat(fabric, name) for name in KINDS} == {"n1": "cone", "n2": "cone", "n3": "symmetric"},
                what="each node to know its kind of NAT",
                timeout_s=60,
            )


@pytest.mark.soak
def test_publicly_reachable_node_relays_when_no_coordinator_does(tmp_path):
    require_containerd()
    kinds = {"n1": CONE, "n2": RESTRICTED, "n3": SYMMETRIC}
    with fabric_behind_nats(tmp_path, kinds, tag="rela", relay="n1") as fabric:
        found = fabric.wait_for(
            lambda: re.match(
                r"n2 reaches n3 through the relay at (\S+),",
                fabric.ctl("network", "path", "n2", "n3", check=False).stdout,
            ),
            what="n2 to reach n3 through a relay",
            timeout_s=60,
        )
        described = fabric.ctl("describe", "node", "n1").stdout
        assert found[1] in described
        assert "between nodes that have no direct path" in described


@pytest.mark.xdist_group("opening-router")  # both use the only subnet that such a router accepts as public
@pytest.mark.skipif(not server_program("miniupnpd"), reason="miniupnpd is not installed")
@pytest.mark.parametrize("upnp", [False, True], ids=["NAT-PMP", "UPnP"])
@pytest.mark.soak
def test_router_port_mapping_allows_inbound_connections(tmp_path, upnp):
    require_containerd()
    with fabric_behind_nats(tmp_path, {"n1": RESTRICTED, "n2": SYMMETRIC}, tag="open", opens="n2", upnp=upnp) as fabric:
        fabric.wait_for(
            lambda: "n1 reaches n2 through NAT traversal at " in fabric.ctl("network", "path", "n1", "n2").stdout,
            what="n1 to reach n2 without a relay",
            timeout_s=60,
            retry=(CloudlessError,),
        )
