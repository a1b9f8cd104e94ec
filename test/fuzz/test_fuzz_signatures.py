"""Fuzzes image signatures: they are parsed within limits or rejected, and never verify by accident."""

import contextlib
import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.agent.images.documents import BadDocument
from cloudless.agent.images.reference import parse
from cloudless.agent.images.simplesigning import (
    ANNOTATION,
    PAYLOAD,
    Signed,
    decode,
    parse_layers,
    parse_payload,
    why_not,
)
from cloudless.core.access.signatures import BadKey, public_key
from cloudless.testing.images.signing import ImageSigner, payload

FUZZ = settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.too_slow])
DIGEST = "sha256:" + "a" * 64
NAME = "registry.lan/team/app"
SIGNER = ImageSigner()
GOOD = payload(NAME, DIGEST)
SIGNATURE = SIGNER.sign(GOOD)

scalars = st.none() | st.booleans() | st.integers() | st.text(max_size=12) | st.sampled_from([DIGEST, NAME, PAYLOAD])
keys = st.sampled_from(
    ("layers", "digest", "size", "mediaType", "annotations", ANNOTATION, "critical", "identity", "image", "type",
     "docker-reference", "docker-manifest-digest", "signatures", "payload", "signature")
)  # fmt: skip
anything = st.recursive(
    scalars, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(keys, inner, max_size=5), max_leaves=25
)
layers = st.fixed_dictionaries(
    {"mediaType": st.just(PAYLOAD), "digest": st.just(DIGEST), "size": st.integers(-1, 9)},
    optional={"annotations": st.dictionaries(st.just(ANNOTATION), scalars | st.just("AAAA"))},
)


@FUZZ
@given(anything | st.fixed_dictionaries({"layers": st.lists(layers | anything, max_size=40)}))
def test_documents(document):
    data = json.dumps(document).encode()
    for read in (parse_payload, decode, lambda data: parse_layers(json.loads(data))):
        if read is parse_payload or read is decode or isinstance(document, dict):
            with contextlib.suppress(BadDocument):
                read(data)


@FUZZ
@given(
    st.lists(st.tuples(st.integers(0, len(GOOD)), st.integers(0, 6), st.binary(max_size=4)), min_size=1, max_size=4),
    st.binary(max_size=80) | st.just(SIGNATURE),
)
def test_only_the_exact_signed_payload_verifies(edits, signature):
    data = GOOD
    for position, removed, inserted in edits:
        data = data[:position] + inserted + data[position + removed :]
    found = why_not([Signed(data, signature)], [SIGNER.public_pem], parse(f"{NAME}:1"), DIGEST)
    assert bool(found) == ((data, signature) != (GOOD, SIGNATURE))


@FUZZ
@given(st.text(max_size=200) | st.binary(max_size=60).map(lambda b: SIGNER.public_pem[:40] + b.hex() + "\n-----END"))
def test_keys(text):
    with pytest.raises(BadKey):
        public_key(text)
