"""Fuzzes registry responses and image references: each is parsed completely or rejected with a message."""

import json
import re

from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.agent.images import documents, reference
from cloudless.agent.images.documents import BadDocument, Platform
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.registries import challenge, login
from cloudless.agent.images.selection import candidates
from cloudless.api.v1 import session_pb2 as pb
from cloudless.core.rules.image import is_image_reference
from cloudless.core.syntax import registry_credentials as credentials
from cloudless.errors import FailedPrecondition, InvalidArgument, Unavailable
from cloudless.testing import simloop

FUZZ = settings(max_examples=300, deadline=None)
DIGEST = "sha256:" + "0" * 64

names = st.text(alphabet="abzAZ09._-/:@[]", max_size=40) | st.text(max_size=30)
pieces = st.sampled_from(["docker.io", "localhost", "a.b:5000", "team", "app", "latest", "1.2", DIGEST, "..", "A", ""])
composed = st.lists(st.tuples(pieces, st.sampled_from(["/", ":", "@", ""])), max_size=6).map(
    lambda parts: "".join(word + joint for word, joint in parts)
)


@FUZZ
@given(names | composed | st.builds(lambda text: f"{text}@{DIGEST}", names))
def test_references(text):
    refusal = parsed = None
    try:
        parsed = reference.parse(text)
    except InvalidArgument as error:
        refusal = error
    if parsed is None:
        assert refusal.reason == "BadReference"
        str(refusal).encode()
        return
    assert reference.parse(str(parsed)) == parsed  # the full name means the same
    assert parsed.wanted
    # no part can escape its position in a URL
    assert re.fullmatch(r"[a-z0-9._/-]+", parsed.repository)
    assert not {"..", ".", ""} & set(parsed.repository.split("/"))
    assert not set(parsed.host) & set("/@?#% \\")


@FUZZ
@given(names | composed)
def test_valid_image_reference_can_be_parsed(text):
    if is_image_reference(text):
        assert reference.parse(text)


@FUZZ
@given(
    st.text(max_size=200)
    | st.lists(
        st.sampled_from(["Bearer", "Basic", " ", ",", "=", '"', "\\", "realm", "x", '="a b"', "=x,"]), max_size=30
    ).map("".join)
)
def test_challenges(header):
    for found in challenge.parse(header):
        assert found.scheme == found.scheme.lower()
        assert all(name == name.lower() for name in found.parameters)


scalars = st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=12) | st.just(DIGEST)
keys = st.sampled_from(
    ("manifests", "digest", "size", "layers", "config", "rootfs", "diff_ids", "mediaType", "platform", "os", "variant",
     "architecture", "auths", "auth", "username", "password", "identitytoken", "token", "access_token", "expires_in")
)  # fmt: skip
anything = st.recursive(
    scalars, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(keys, inner, max_size=5), max_leaves=25
)
# nearly valid input reaches deeper code
descriptors = st.fixed_dictionaries(
    {"digest": st.just(DIGEST), "size": st.integers(-1, 9)},
    optional={
        "platform": anything
        | st.fixed_dictionaries(
            {"os": st.sampled_from(["linux", "windows"]), "architecture": st.sampled_from(["arm", "amd64"])},
            optional={"variant": st.sampled_from(["v5", "v7", "v8", "x", ""]) | scalars},
        )
    },
)


@FUZZ
@given(anything | st.fixed_dictionaries({"manifests": st.lists(descriptors, max_size=4)}))
def test_indexes_and_manifests(document):
    data = json.dumps(document).encode()
    refusal = None
    try:
        parsed = documents.parse_document(data)
        if "manifests" in parsed:
            chosen = candidates(parsed["manifests"], Platform("arm", variant="v7"), name="app")[0]
            assert chosen["digest"] == DIGEST
        else:
            documents.parse_manifest(parsed)
            documents.parse_config(data)
    except (BadDocument, FailedPrecondition) as error:
        refusal = error
    if refusal is not None:
        assert str(refusal).encode()  # it can be encoded for the response
        assert getattr(refusal, "reason", "PlatformMissing") == "PlatformMissing"


@FUZZ
@given(st.binary(max_size=100) | anything.map(lambda document: json.dumps(document).encode()))
def test_tokens_and_credentials(data):
    token, life_s = login._read_token(data)
    assert not token or (token.isascii() and " " not in token and 0 < life_s <= 24 * 3600)
    found = credentials.parse(data)
    assert found is None or all(isinstance(each, credentials.Credential) for each in found.values())


BLOB = b'{"schemaVersion": 2}'
fetched = st.one_of(
    st.none(),
    st.just(Unavailable("the stream broke")),
    st.builds(
        pb.FetchBlobResponse, source=st.builds(pb.BlobSource, node_id=st.sampled_from(["", "n1", "n2", "n3", "n4"]))
    ),
    st.builds(pb.FetchBlobResponse, data=st.sampled_from([b"", BLOB, BLOB[:7], BLOB[7:], b"x"])),
    st.builds(pb.FetchBlobResponse, data_end=st.booleans()),
    st.just(pb.FetchBlobResponse()),
)
# a valid prefix reaches deeper code
transfers = st.lists(fetched, max_size=5) | st.lists(fetched, max_size=5).map(
    lambda rest: [pb.FetchBlobResponse(source=pb.BlobSource(node_id=f"n{len(rest)}")), *rest]
)


class Scripted:
    """A stream that returns these messages, whatever is sent."""

    def __init__(self, messages):
        self._messages = messages

    async def send(self, message):
        """Discards the message."""

    async def receive(self):
        message = self._messages.pop(0) if self._messages else None
        if isinstance(message, Exception):
            raise message
        return message

    async def close(self):
        """Does nothing."""


@FUZZ
@given(st.lists(transfers, max_size=6))
def test_peer_fetch_returns_the_exact_blob_or_nothing(streams):
    async def fetch(loop):
        neighbours = Neighbours(now_s=loop.time)
        neighbours.dial = lambda: Scripted(streams.pop(0) if streams else [])
        digest = documents.digest_of(BLOB)
        return await neighbours.document(reference.parse("a.b/app:1"), digest, Progress())

    assert simloop.run(fetch) in (BLOB, None)
