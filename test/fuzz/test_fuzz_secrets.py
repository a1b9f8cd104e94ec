"""Fuzzes secrets: input is accepted or rejected without being quoted, and altered ciphertext never decrypts."""

import base64
import hashlib
import json

from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.core.rules.secret import validate_secret
from cloudless.core.secret import REGISTRY, SealedData, Secret, SecretRecord
from cloudless.core.spec import Metadata
from cloudless.core.syntax import registry_credentials as registries
from cloudless.errors import Corrupt
from cloudless.manifest import Source, parse

FUZZ = settings(max_examples=200, deadline=None)
ENVELOPE = Envelope(lambda purpose: hashlib.sha256(purpose.encode()).digest())
SECRET = Secret(Metadata("regcred", "default"), REGISTRY, 1)

keys = st.sampled_from([".dockerconfigjson", "server", "username", "password", "x", "a b", ""])
auths = st.dictionaries(
    st.text(max_size=20) | st.sampled_from(["ghcr.io", "https://index.docker.io/v1/", "https://", "\ud800"]),
    st.dictionaries(
        st.sampled_from(["auth", "username", "password", "identitytoken", "email"]),
        st.text(max_size=10) | st.sampled_from(["Ym90OmI=", "\udc00", "%%"]) | st.integers() | st.none(),
        max_size=3,
    )
    | st.text(max_size=3),
    max_size=3,
)
configs = auths.map(lambda each: json.dumps({"auths": each}).encode())
data = st.dictionaries(keys, st.binary(max_size=30) | configs, max_size=4)


@FUZZ
@given(data | configs.map(lambda config: {registries.CONFIG: config}))
def test_accepted_registry_secret_can_be_sent_to_a_node(values):
    found = validate_secret(SECRET.metadata, REGISTRY, values)
    assert all(str(each).encode() for each in found)
    if found:
        return
    known = registries.of_secret(values)
    assert known
    for registry, credential in known.items():
        assert registry.encode()
        assert f"{credential.username}{credential.password}{credential.identity_token}".encode()
    assert ENVELOPE.open(SecretRecord(SECRET, ENVELOPE.seal(SECRET, values, master_key=0))) == values


@FUZZ
@given(st.binary(max_size=80), st.binary(max_size=80))
def test_forged_ciphertext_never_decrypts(sealed, data_key):
    refused = False
    try:
        ENVELOPE.open(SecretRecord(SECRET, SealedData(sealed, data_key, 0)))
    except Corrupt as error:
        refused = error.reason == "SecretUnreadable"
    assert refused


# Unique words, which reveal any error message that quotes its input.
VALUES = st.text(alphabet="qzQZ7", min_size=6, max_size=12)


@FUZZ
@given(
    st.dictionaries(
        st.sampled_from(["data", "stringData"]),
        st.dictionaries(keys, VALUES | VALUES.map(lambda t: base64.b64encode(t.encode()).decode()) | st.lists(VALUES))
        | VALUES
        | st.lists(VALUES),
        min_size=1,
    ),
    st.sampled_from([REGISTRY, "Opaque", None, 7]),
)
def test_problems_of_a_manifest_quote_no_value(content, kind):
    document = {"apiVersion": "cloudless.dev/v1", "kind": "Secret", "metadata": {"name": "s"}, "type": kind, **content}
    parsed = parse([Source("s.json", json.dumps(document))])
    assert parsed.problems or len(parsed.secrets) == 1
    words = [word for part in content.values() for word in _words(part)]
    assert not any(word in str(problem) for problem in parsed.problems for word in words)


def _words(part):
    if isinstance(part, str):
        return [part]
    return [word for each in (part.values() if isinstance(part, dict) else part) for word in _words(each)]
