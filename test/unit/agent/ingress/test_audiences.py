"""The real proxy admits exactly the clients that a route's audience states, and audiences compare as they admit."""

import base64
import itertools
import random
from ipaddress import IPv4Network

import pytest

from cloudless.agent.access.devices import Device, Devices
from cloudless.api.v1.ingress_table_pb2 import IngressUser, IngressUserList
from cloudless.exposure.audience import ANYONE, Audience, Visitor, of_ingress
from cloudless.resources.ingress.model import IngressSpec
from cloudless.testing.network.ingress_node import NAMESPACE, ask, parsed, routes_from, site

NETWORKS = ("127.10.0.0/16", "127.10.1.0/24", "127.20.0.1", "127.193.0.0/20", "0.0.0.0/0")
ADDRESSES = ("127.10.0.5", "127.10.1.5", "127.20.0.1", "127.200.0.1", "127.193.0.9")
PHONE = ADDRESSES[-1]
PASSWORD = "Authorization: Basic " + base64.b64encode(b"ada:secret").decode()
USERS = IngressUserList(
    id=f"{NAMESPACE}/users", users=[IngressUser(name="ada", password_hash="{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=")]
)


def random_site(chance, number):
    def networks():
        return chance.sample(NETWORKS, chance.choice((1, 1, 2)))

    options = {
        "allowFrom": networks(),
        "denyFrom": networks(),
        "private": True,
        "basicAuth": {"secret": "users"},
        "rule": {"when": [{"type": "client", "values": networks(), "negate": chance.random() < 0.5}]},
    }
    return site(f"h{number}.test", **{key: value for key, value in options.items() if chance.random() < 0.35})


def audience_of(spec):
    read = parsed(spec).documents[0].spec
    return of_ingress(read, read.rules[0].when)


def visitors():
    for address, passwords in itertools.product(ADDRESSES, ((), ("users",))):
        yield Visitor(address, has_device=address == PHONE, passwords=passwords)


async def test_the_proxy_admits_the_audience_and_nobody_else(ingress):
    chance = random.Random(1)
    specs = [random_site(chance, number) for number in range(60)]
    ingress.node.admit(Devices(IPv4Network(NETWORKS[3]), {PHONE: Device("key", frozenset({NAMESPACE}))}, {}))
    await ingress.apply(*routes_from(*specs), user_lists=[USERS])
    differing = []
    for spec, visitor in itertools.product(specs, visitors()):
        headers = [PASSWORD] * len(visitor.passwords)
        answer = await ask(ingress.port, spec["rules"][0]["host"], "/", *headers, source=visitor.address)
        differing += [(spec, visitor, answer.status)] * (bool(answer.echo) != audience_of(spec).admits(visitor))
    assert differing == []
    assert {audience_of(each).kind for each in specs} == {"anyone", "networks", "users", "devices", "nobody"}


def test_an_audience_within_another_admits_nobody_whom_that_refuses():
    chance = random.Random(2)
    audiences = [audience_of(random_site(chance, number)) for number in range(60)]
    admitted = {each: {visitor for visitor in visitors() if each.admits(visitor)} for each in audiences}
    within = [(one, other) for one, other in itertools.product(admitted, admitted) if one.is_within(other)]
    assert [(one, other) for one, other in within if not admitted[one] <= admitted[other]] == []
    assert {(each, each) for each in admitted} < set(within)


@pytest.mark.parametrize(
    "spec",
    [
        IngressSpec(allow_from=("0.0.0.0/1", "128.0.0.0/1")),
        IngressSpec(allow_from=("10.0.0.0/8", "::/0")),
        IngressSpec(allow_from=("0.0.0.0/0",), private=True),
        IngressSpec(deny_from=("192.0.2.0/24",)),
        IngressSpec(allow_from=("10.0.0.0/8",), trusted_proxies=("0.0.0.0/0",)),
    ],
)
def test_a_restriction_that_keeps_no_stranger_out_is_not_shown_as_one(spec):
    assert of_ingress(spec).kind == ANYONE


def test_a_login_is_within_one_that_names_its_users_or_their_domain():
    ada, domain = Audience(login_users=("ada@example.org",)), Audience(login_users=("*@example.org",))
    assert (ada.is_within(domain), domain.is_within(ada)) == (True, False)
    assert not Audience(login_groups=("staff",)).is_within(domain)
