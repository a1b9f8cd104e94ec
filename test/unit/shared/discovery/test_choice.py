"""The decisions of discovery: which addresses are dialled, verified and called."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.core.overlay import packets
from cloudless.discovery import calls, choice
from cloudless.discovery.calls import Contact

OLD, NEW = "192.168.1.10:8443", "192.168.1.77:8443"


def test_found_addresses_never_displace_known_ones():
    found = ()
    for number in range(100):
        found = choice.with_found(found, f"10.0.0.{number}:8443")
    dialled = choice.to_dial(configured=["tunnel:1"], learnt=[OLD], found=found)
    assert dialled == ("tunnel:1", OLD, "10.0.0.99:8443", "10.0.0.98:8443", "10.0.0.97:8443")


def test_a_flood_of_hints_is_sampled_and_cannot_hide_the_true_one():
    hints, jitter = [*(f"10.0.0.{number}:8443" for number in range(200)), NEW, OLD], random.Random(1).random
    rounds = [choice.to_verify(hints, known=[OLD], jitter=jitter) for _ in range(100)]
    assert all(len(each) == choice.HINTS_MAX and OLD not in each for each in rounds)
    assert any(NEW in each for each in rounds)


@pytest.mark.parametrize(
    ("host", "expected"),
    [("192.168.1.2", True), ("172.20.0.2", True), ("10.1.1.1", True), ("127.0.0.1", False), ("169.254.1.1", False),
     ("203.0.113.1", False), ("fd00::1", False), ("nas.lan", False), ("", False)],
)  # fmt: skip
def test_only_private_ipv4_addresses_are_on_a_lan(host, expected):
    assert choice.is_on_lan(host) is expected


def test_the_enrolment_port_is_tried_on_a_coordinators_new_host():
    stored = ("192.168.1.10:8442",)
    assert choice.entrances(stored, coordinators=[OLD]) == stored
    assert choice.entrances(stored, coordinators=[OLD, NEW, "[fd00::1]:8443"]) == (
        "192.168.1.77:8442",
        "[fd00::1]:8442",
        *stored,
    )


def test_an_address_with_its_host_name_is_one_coordinator():
    assert not choice.are_several([OLD, "nas:8443"])
    assert choice.are_several([OLD, NEW])
    assert choice.are_several(["c1.example.org:8443", "c2.example.org:8443"])


def test_searches_slow_down_and_never_stop():
    assert [choice.search_delay_s(count) for count in (0, 1, 2, 3, 4, 10**6)] == [2, 4, 8, 16, 30, 30]


def test_members_share_a_tag_across_a_rotation_and_fabrics_do_not():
    one, two, other = (b"-----BEGIN CERTIFICATE-----\n%s\n-----END CERTIFICATE-----\n" % b for b in (b"a", b"b", b"c"))
    announced = set(choice.fabric_tags(one + two))
    assert set(choice.fabric_tags(one.replace(b"\n", b"\r\n"))) < announced
    assert announced.isdisjoint(choice.fabric_tags(other))


def test_a_call_names_its_source_and_only_for_the_called_node():
    call = calls.datagram("ab" * 32, port=8443)
    assert calls.hint(call, source="192.168.1.77", key_sha256="ab" * 32) == NEW
    assert calls.hint(call, source="192.168.1.77", key_sha256="cd" * 32) == ""
    assert not packets.is_quic(call)


@given(st.binary(max_size=40))
def test_other_datagrams_are_no_calls(data):
    assert calls.hint(data, source="10.0.0.1", key_sha256="ab" * 32) == ""


def test_only_absent_nodes_that_may_have_an_old_address_are_called():
    contacts = {
        "left": Contact("192.168.1.20", 8445, OLD),
        "older-agent": Contact("192.168.1.21", 0, OLD),
        "back": Contact("192.168.1.22", 8445, OLD),
        "merely-off": Contact("192.168.1.23", 8445, NEW),
        "vps": Contact("2606:4700::1", 8445, NEW),
    }
    assert calls.to_call(contacts, here=NEW, connected={"back"}) == ["left", "vps"]
    assert calls.left_behind(contacts, here=NEW, connected={"back"}) == ["left", "older-agent"]


def test_calls_are_bounded_reach_every_node_and_slow_down():
    names, called, times = [f"n{number}" for number in range(500)], {}, {}
    for second in range(600):
        chosen, called = calls.due(names, called, now_s=second)
        assert len(chosen) <= calls.PER_SECOND
        for name in chosen:
            times.setdefault(name, []).append(second)
    assert max(times[name][0] for name in names) < 10
    assert {each[-1] - each[-2] for each in times.values()} == {60}
    assert calls.due([], called, now_s=600) == ([], {})


@pytest.mark.parametrize(
    ("current", "outbound", "still_own", "expected"),
    [
        ("192.168.1.10", "192.168.1.77", False, True),  # a new lease
        ("192.168.1.10", "127.0.0.1", False, False),  # the link is down
        ("192.168.1.10", "10.8.0.2", True, False),  # a VPN has the default route
        ("127.0.0.1", "192.168.1.10", True, True),  # it started before its network
        ("2001:db8::5", "192.168.1.10", True, True),  # or before DHCP
    ],
)
def test_the_advertised_host_changes_only_when_it_must(current, outbound, still_own, expected):
    assert choice.moves(current, outbound=outbound, still_own=still_own) is expected
