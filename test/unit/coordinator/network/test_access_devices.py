"""The rights, lifetimes and addresses of private devices, and what gateways may report."""

from __future__ import annotations

import pytest

from cloudless.api.v1 import access_pb2 as pb
from cloudless.api.v1 import control_pb2, ingress_pb2
from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken, RevokeApiToken
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.network.devices import gateways, rights, table
from cloudless.coordinator.network.devices.state import DEVICES_PER_OWNER_MAX, AccessHandshake, AddAccessDevice
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.coordinator.network.ingress.table import routes_message
from cloudless.coordinator.rpc.call import Principal
from cloudless.core.model import JoinToken, Role, RoleBinding, User
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP
from cloudless.errors import Internal, InvalidArgument, NotFound, PermissionDenied
from cloudless.problems.model import Facts
from cloudless.problems.rules.gateways import problems
from cloudless.resources.access import configuration, keys
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.ingress.model import IngressRule, IngressSpec

NOW_MS, NETWORK, KEY = 10**12, "10.193.0.0/20", keys.generate()
PHOTOS, BOOKS = RoleBinding(Role.OPERATOR, "photos"), RoleBinding(Role.ADMIN, "books")
VIEWER = RoleBinding(Role.VIEWER, "*")
ANN = Principal("user", "ann", "", 0, bindings=(PHOTOS, BOOKS, VIEWER))


class Fabric:
    def __init__(self) -> None:
        self.state, self._index = State.empty("test"), 0
        self.apply(c.PutUser(User("ann", ANN.bindings)))
        self.apply(c.CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60)))
        self.apply(c.EnrollNode("join", "pi", "key"))

    def apply(self, command: c.Command) -> str:
        """The reason of a rejection."""
        self._index += 1
        entry = log_entry.encode(log_entry.Entry(schemas.SCHEMA, "", NOW_MS, "user/ann", command))
        applied = machine.apply(self.state, entry, index=self._index, term=1)
        self.state = applied.state
        self.state.validate()
        return applied.result.reason

    def add(self, caller: Principal, name: str = "phone", network: str = NETWORK, **fields) -> str:
        request = pb.AddAccessDeviceRequest(**{"name": name, "public_key": keys.generate(), **fields})
        return self.apply(AddAccessDevice(rights.granted(self.state, caller, request, now_ms=NOW_MS), network))

    def token(self, owner: str) -> Principal:
        self.apply(CreateApiToken(ApiToken("t1", owner, bindings=(PHOTOS,)), 1000))
        return Principal("user", "", "", 0, bindings=(PHOTOS,), token_id="t1", actor=owner)

    def peers(self) -> list[tuple[list[str], int]]:
        return [(list(each.namespaces), each.expires_at_ms) for each in table.build(self.state, NETWORK).peers]

    def report(self, **fields):
        report = pb.AccessReport(**{"public_key": KEY, "endpoint": ":51820", **fields})
        return gateways.command_for(self.state, self.state.nodes["pi"], report, seen_at="2001:db8::7")


@pytest.fixture
def fabric() -> Fabric:
    return Fabric()


def test_a_device_follows_the_roles_of_its_user(fabric):
    fabric.add(ANN)
    assert fabric.peers() == [(["books", "photos"], 0)]
    fabric.apply(c.PutUser(User("ann", (PHOTOS, VIEWER))))
    assert fabric.peers() == [(["photos"], 0)]
    fabric.apply(c.RevokeUser("ann"))
    assert fabric.peers() == []


def test_a_device_of_an_app_gives_an_older_gateway_nothing_and_is_not_widened_unasked(fabric):
    fabric.apply(PutApp(Metadata("album", "photos")))
    for name, labels in (("web", {APP: "album"}), ("other", {})):
        rules = (IngressRule(f"{name}.test", service=name),)
        assert not fabric.apply(PutIngress(Metadata(name, "photos", labels), IngressSpec(rules, private=True)))
    fabric.add(ANN, apps=["photos/album"], public_key=KEY, ttl_ms=1000)
    (peer,) = table.build(fabric.state, NETWORK).peers
    assert (peer.namespaces, peer.ingresses, peer.hosts) == ([], ["photos/web"], ["web.test"])
    fabric.add(ANN, replace=True)
    assert fabric.peers() == [([], NOW_MS + 1000)]
    (device,) = fabric.state.table(AccessDevice).values()
    fabric.add(ANN, public_key=device.public_key)  # as an older client renews it
    assert fabric.peers() == [([], 0)]
    fabric.apply(c.PutUser(User("ann", (BOOKS,))))
    assert fabric.peers() == []


def test_only_an_administrator_adds_a_device_for_a_guest_and_only_with_a_limit(fabric):
    root = Principal("user", "root", "", 0, bindings=(RoleBinding(Role.ADMIN, "*"),))
    for user in (User("root", root.bindings), User("second", root.bindings), User("guest")):
        fabric.apply(c.PutUser(user))
    for caller, fields, error in (
        (ANN, {"owner": "guest", "namespaces": ["photos"]}, PermissionDenied),
        (root, {"owner": "guest"}, InvalidArgument),
        (root, {"owner": "nobody", "namespaces": ["photos"]}, NotFound),
        (root, {"owner": "guest", "apps": ["photos/missing"]}, NotFound),
    ):
        with pytest.raises(error):
            fabric.add(caller, **fields)
    fabric.add(root, owner="guest", namespaces=["photos"])
    assert fabric.peers() == [(["photos"], 0)]
    fabric.apply(c.RevokeUser("root"))
    assert fabric.peers() == []


def test_a_device_gets_no_more_than_the_token_that_adds_it(fabric):
    fabric.add(fabric.token("user/ann"), ttl_ms=10**9)
    assert fabric.peers() == [(["photos"], NOW_MS + 1000)]
    fabric.apply(RevokeApiToken("t1"))
    assert fabric.peers() == []


def test_a_new_token_can_use_the_name_of_a_device_that_ended_with_the_last(fabric):
    fabric.apply(AddAccessDevice(AccessDevice("phone", "user/ann", KEY, token_id="gone"), NETWORK))
    assert not fabric.add(fabric.token("user/ann"))


def test_the_device_of_a_login_outlasts_it_for_a_limited_time(fabric):
    fabric.add(fabric.token("oidc/bob"))
    fabric.apply(RevokeApiToken("t1"))
    assert fabric.peers() == [(["photos"], NOW_MS + rights.LOGIN_TTL_MS_MAX)]


@pytest.mark.parametrize(
    ("caller", "namespaces"),
    [
        (ANN, ["shop"]),
        (Principal("user", "vic", "", 0, bindings=(VIEWER,)), []),
        (Principal("user", "", "", 0, bindings=(PHOTOS,), token_id="sa", actor="serviceaccount/photos/web"), []),
    ],
)
def test_only_a_user_who_is_an_operator_adds_a_device(fabric, caller, namespaces):
    with pytest.raises(PermissionDenied):
        fabric.add(caller, namespaces=namespaces)


def test_neither_another_user_nor_a_narrower_token_manages_a_device(fabric):
    fabric.add(ANN, public_key=KEY)
    (device,) = fabric.state.table(AccessDevice).values()
    assert not rights.manages(Principal("user", "bob", "", 0, bindings=ANN.bindings), device)
    with pytest.raises(PermissionDenied):
        fabric.add(fabric.token("user/ann"), public_key=KEY)


def test_names_keys_and_addresses_are_not_shared(fabric):
    assert not fabric.add(ANN, network="10.193.0.0/29", public_key=KEY)
    assert fabric.add(ANN) == "AccessDeviceExists"
    assert fabric.add(ANN, "other", public_key=KEY) == "AccessKeyInUse"
    assert [fabric.add(ANN, f"d{n}", "10.193.0.0/29") for n in range(5)] == ["", "", "", "", "NoAddress"]
    assert {each.address for each in fabric.state.table(AccessDevice).values()} == {
        f"10.193.0.{n}" for n in range(2, 7)
    }


def test_the_devices_of_a_user_are_bounded(fabric):
    assert not any(fabric.add(ANN, f"d{n}") for n in range(DEVICES_PER_OWNER_MAX))
    assert fabric.add(ANN) == "TooManyAccessDevices"


def test_few_handshakes_enter_the_log(fabric):
    fabric.add(ANN, public_key=KEY)
    first_ms = NOW_MS - 10**6
    fabric.apply(fabric.report(handshakes_ms={KEY: first_ms}))
    assert fabric.report(handshakes_ms={KEY: first_ms + 120_000, "unknown": NOW_MS}) is None
    later = fabric.report(handshakes_ms={KEY: first_ms + 360_000})
    assert later.handshakes == (AccessHandshake(KEY, first_ms + 360_000),)
    assert later.gateway.endpoint == "[2001:db8::7]:51820"


@pytest.mark.parametrize("text", ["a.test:1\nMTU = 1", "a.test:1\n", "a b:1", "a.test:0", "a.test:65536", "[::1%x]:1"])
def test_no_other_text_enters_a_configuration(fabric, text):
    for field in ("endpoint", "public_key"):
        gateway = fabric.report(**{field: text}).gateway
        assert (gateway.endpoint, gateway.public_key, bool(gateway.problem)) == ("", "", True)
    with pytest.raises(InvalidArgument):
        configuration.check_endpoint(text)
    added = pb.AddAccessDeviceResponse(device={"address": "10.193.0.2"}, gateway={"public_key": KEY}, dns="10.193.0.1")
    with pytest.raises(Internal):
        configuration.render(added, private_key=KEY, endpoint=text)


def test_an_older_agent_closes_a_private_route():
    (route,) = routes_message(
        {("photos", "web"): IngressSpec((IngressRule(host="a.test", service="web"),), private=True)}
    )
    assert route.protocol not in ("", "http", "h2c")
    assert route.allow_from == ["255.255.255.255/32"]


def test_a_public_host_is_excepted_from_a_private_wildcard(fabric):
    for name, host in (("all", "*.home.test"), ("www", "www.home.test"), ("other", "other.test")):
        spec = IngressSpec((IngressRule(host=host, service="web"),), private=name == "all")
        fabric.apply(PutIngress(Metadata(name, "photos"), spec))
    assert dict(table.build(fabric.state, NETWORK).hosts) == {"*.home.test": "photos", "www.home.test": ""}


@pytest.mark.parametrize(
    ("listed", "reasons"),
    [
        ([], ["NoGateway"]),
        ([{"node_id": "vps"}], []),
        ([{"node_id": "pi"}], ["GatewayWithoutIngress"]),
        ([{"node_id": "vps", "problem": "wg is not installed"}], ["GatewayNotServing"]),
    ],
)
def test_an_unreachable_private_ingress_is_a_problem(listed, reasons):
    vps = control_pb2.NodeView(node={"id": "vps", "labels": {"ingress.cloudless.io/enabled": "true"}})
    ingress = ingress_pb2.Ingress(spec={"private": True})
    facts = Facts(NOW_MS, nodes=[vps], ingresses=[ingress], access=pb.ListAccessDevicesResponse(gateways=listed))
    assert [each.reason for each in problems(facts)] == reasons
