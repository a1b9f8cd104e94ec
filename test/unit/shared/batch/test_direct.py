"""Direct transfers are authenticated both ways, and a client sends only what its files still are."""

import contextlib
import os
import random
import socket
from pathlib import Path
from unittest import mock

import pytest

from cloudless.batch.core.artifacts import PART_BYTES, Span
from cloudless.batch.files.contents import Catalogue, Content, Extent
from cloudless.batch.inbox import Inbox
from cloudless.batch.transfer import direct
from cloudless.batch.transfer.direct import Answer, Request
from cloudless.batch.transfer.relay import PARTS_AHEAD, Relay
from cloudless.errors import InvalidArgument, ResourceExhausted
from cloudless.identity import pinned
from cloudless.testing.waiting import until


@pytest.fixture
def server():
    def handle(request, data):
        made.requests.append(request)
        return Answer.OK, data[::-1]

    with contextlib.closing(direct.Server(socket.create_server(("127.0.0.1", 0)), handle)) as made:
        made.requests = []
        yield made


def ask(offer, data=b"", **fields):
    with contextlib.closing(direct.Client(offer)) as client:
        return client.ask(Request(**{"name": "g/a", "part": 0, "size": len(data), "token": offer.token} | fields), data)


def test_a_whole_part_goes_each_way(server):
    data = os.urandom(PART_BYTES)
    assert ask(server.offer(["127.0.0.1"]), data) == (Answer.OK, data[::-1])


@pytest.mark.parametrize(
    "fields", [{"token": ""}, {"token": "é" * 32}, {"name": "../a/b"}, {"part": -1}, {"size": 2**40}]
)
def test_a_request_without_the_token_or_out_of_range_is_not_handled(server, fields):
    with pytest.raises(ConnectionError):
        ask(server.offer(["127.0.0.1"]), **fields)
    assert server.requests == []


def test_a_listener_with_another_certificate_gets_no_request(server):
    offer = server.offer(["127.0.0.1"])
    offer.certificate = "0" * 64
    with pytest.raises(ConnectionError):
        ask(offer)
    assert server.requests == []


def test_random_bytes_are_refused_and_the_server_goes_on(server):
    rng, offer = random.Random(0), server.offer(["127.0.0.1"])
    for _ in range(30):
        noise = rng.choice((rng.randbytes(rng.randrange(50)), b'{"name":"\xff","part":0}', b"[" * 1000))
        with pinned.secured(socket.create_connection(("127.0.0.1", offer.port)), offer.certificate) as connection:
            connection.sendall(len(noise).to_bytes(4) + noise)
            with pytest.raises(ConnectionError):
                pinned.read(connection, 1)
    assert (ask(offer)[0], len(server.requests)) == (Answer.OK, 1)


def test_a_token_ends_after_three_renewals(server, monkeypatch):
    monkeypatch.setattr(direct, "TOKEN_S", -1)
    offer = server.offer(["127.0.0.1"])
    for _ in range(3):
        assert ask(offer)[0] == Answer.OK
        server.offered()
    with pytest.raises(ConnectionError):
        ask(offer)


def test_only_plain_addresses_of_hosts_are_dialled():
    hosts = ["169.254.1.1", "::ffff:169.254.1.1", "fe80::1", "example.org", "0.0.0.0", "224.0.0.1", "", "10.0.0.2"]
    assert direct.usable(hosts) == ["10.0.0.2"]


def content_of(path, data):
    path.write_bytes(data)
    return Content.of(Extent(str(path), 0, len(data)))


def test_parts_span_the_pieces_of_a_content(tmp_path):
    data = os.urandom(3 * PART_BYTES)
    (path := tmp_path / "a").write_bytes(data)
    content = Content.of(b"head", Extent(str(path), 5, 2 * PART_BYTES), b"", Extent(str(path), 0, 7), b"end")
    assert b"".join(content.parts()) == b"head" + data[5 : 5 + 2 * PART_BYTES] + data[:7] + b"end"
    assert [len(each) for each in content.parts()] == [PART_BYTES, PART_BYTES, 14]


def test_a_file_that_changes_is_not_sent_but_an_equal_one_is(tmp_path):
    catalogue, first, second = Catalogue(), tmp_path / "a", tmp_path / "b"
    for path in (first, second):
        catalogue.add(content := content_of(path, b"old"))
    first.write_bytes(b"secret")
    assert (catalogue.part(content.digest, 0), catalogue.changed([content.digest])) == (b"old", "")
    second.unlink()
    assert (catalogue.part(content.digest, 0), catalogue.changed([content.digest])) == (None, str(first))


def test_an_old_file_that_takes_the_place_of_another_is_not_sent(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
    content = content_of(tmp_path / "a/file", b"named")
    content_of(tmp_path / "b/file", b"other")
    with mock.patch("time.time_ns", return_value=2**62):
        (catalogue := Catalogue()).add(content)
    (tmp_path / "a").rename(tmp_path / "c")
    (tmp_path / "b").rename(tmp_path / "a")
    assert catalogue.part(content.digest, 0) is None


def test_a_part_that_results_share_is_deleted_with_the_last(tmp_path):
    inbox = Inbox(tmp_path / "inbox")
    assert (inbox.put("run-a/b", 0, b"0123"), inbox.put("shared/b", 0, b"0")) == (True, False)
    inbox.release(Span("run-a/b", 0, 3, ""))
    assert inbox.get("run-a/b", 0) == b"0123"
    inbox.release(Span("run-a/b", 3, 1, ""))
    assert inbox.get("run-a/b", 0) is None


class Coordinators:
    def __init__(self, parts_max=1000):
        self.parts, self.parts_max = {}, parts_max

    def put(self, name, part, data):
        if len(self.parts) >= self.parts_max:
            raise ResourceExhausted("full")
        self.parts[name, part] = data

    def delete(self, names):
        self.parts = {key: data for key, data in self.parts.items() if key[0] not in names}


@contextlib.contextmanager
def relaying(coordinators, path: Path, data):
    (catalogue := Catalogue()).add(content := content_of(path, data))
    with contextlib.closing(Relay(coordinators, catalogue)) as relay:
        yield relay, Span.supplied("g", content.size, content.digest)


def test_a_wanted_file_is_sent_a_window_at_a_time_and_deflated(tmp_path):
    with relaying(coordinators := Coordinators(), tmp_path / "a", bytes(20 * PART_BYTES)) as (relay, span):
        relay.want(span, 2)
        until(lambda: len(coordinators.parts) == PARTS_AHEAD)
    assert sorted(part for _, part in coordinators.parts) == list(range(2, 2 + PARTS_AHEAD))
    assert sum(map(len, coordinators.parts.values())) < PART_BYTES / 10


def test_a_full_coordinator_gets_room_from_what_was_sent_and_fails_only_without_any(tmp_path, monkeypatch):
    monkeypatch.setattr("cloudless.batch.transfer.relay._READ_S", 0)
    with relaying(coordinators := Coordinators(PARTS_AHEAD), tmp_path / "a", bytes(20 * PART_BYTES)) as (relay, span):
        for part in range(20):
            until(lambda part=part: (span.name, part) in coordinators.parts or relay.want(span, part))
        assert relay.failure is None
    with relaying(Coordinators(0), tmp_path / "a", b"a") as (relay, span):
        until(lambda: relay.want(span, 0) or relay.failure)


def test_a_file_that_has_changed_or_grown_keeps_no_other_from_the_coordinators(tmp_path):
    catalogue, contents = Catalogue(), {name: content_of(tmp_path / name, name.encode()) for name in ("a", "b", "c")}
    for content in contents.values():
        catalogue.add(content)
    (tmp_path / "a").write_bytes(b"x")
    (tmp_path / "b").write_bytes(b"b" * 2 * PART_BYTES)
    spans = [Span.supplied("g", (tmp_path / name).stat().st_size, each.digest) for name, each in contents.items()]
    relay = Relay(coordinators := Coordinators(), catalogue)
    with contextlib.closing(relay), pytest.raises(InvalidArgument, match="/a changed"):
        relay.store(spans, told=int)
    assert sorted(coordinators.parts.values()) == [b"b", b"c"]
