"""Image signatures: parsing, verification and lookup."""

import asyncio
import dataclasses

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import dsa, ec, rsa

from cloudless.agent.images.documents import BadDocument
from cloudless.agent.images.reference import parse
from cloudless.agent.images.registries.registry import NOT_FOUND, Registry
from cloudless.agent.images.registries.settings import Host
from cloudless.agent.images.simplesigning import (
    ANNOTATION,
    PAYLOAD,
    PAYLOAD_BYTES_MAX,
    Signed,
    decode,
    encode,
    parse_layers,
    tag_of,
    why_not,
)
from cloudless.agent.images.trust import SignatureVerifier
from cloudless.config import RegistriesConfig
from cloudless.coordinator.access.core.policy.rules import policy_violations
from cloudless.core.access.signatures import BadKey, public_key
from cloudless.core.model import SignatureDemand
from cloudless.core.policy import PolicyEffect, PolicyMatch, PolicyRule, PolicySpec, SignatureCondition
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable
from cloudless.testing.images.signing import ImageSigner, payload, signatures_image

DIGEST, OTHER = "sha256:" + "1" * 64, "sha256:" + "2" * 64
NAME = "registry.lan/team/app"
OURS, THEIRS = ImageSigner(), ImageSigner("ed25519")


def by(signer, data):
    return Signed(data, signer.sign(data))


@pytest.mark.parametrize("kind", ["ecdsa", "rsa", "ed25519"])
def test_a_signature_of_each_kind_of_key(kind):
    signer = ImageSigner(kind)
    signed = Signed(*signer.statement(NAME, DIGEST))
    assert why_not([signed], [OURS.public_pem, signer.public_pem], parse(f"{NAME}:1"), DIGEST) == ""
    assert "not signed by any of the trusted keys" in why_not([signed], [OURS.public_pem], parse(f"{NAME}:1"), DIGEST)
    altered = dataclasses.replace(signed, payload=signed.payload.replace(b"team/app", b"team/apq"))
    assert "not signed by any of the trusted keys" in why_not(
        [altered], [signer.public_pem], parse(f"{NAME}:1"), DIGEST
    )


@pytest.mark.parametrize(
    ("document", "image", "why"),
    [
        (payload(NAME, DIGEST), f"{NAME}:1", ""),
        (payload(f"{NAME}:1", DIGEST), f"{NAME}:1", ""),
        (payload(f"{NAME}:1", DIGEST), f"{NAME}@{DIGEST}", ""),
        (payload("index.docker.io/library/nginx", DIGEST), "nginx", ""),
        (payload(f"{NAME}:1", DIGEST), f"{NAME}:2", f"for the name {NAME}:1"),
        (payload("registry.lan/team/admin", DIGEST), f"{NAME}:1", "for the name registry.lan/team/admin"),
        (payload("other.lan/team/app", DIGEST), f"{NAME}:1", "for the name other.lan"),
        (payload("", DIGEST), f"{NAME}:1", "names no image"),
        (payload(NAME, OTHER), f"{NAME}:1", f"for another image, {OTHER}"),
        (payload(NAME, "sha512:1"), f"{NAME}:1", "cannot be used"),
        (payload(NAME, DIGEST, type="atomic blob"), f"{NAME}:1", "not of an image signature type"),
        (payload(NAME, DIGEST, image=[]), f"{NAME}:1", "does not specify what is signed"),
        (b"[]", f"{NAME}:1", "cannot be used"),
        (b"\xff", f"{NAME}:1", "cannot be used"),
    ],
)
def test_signature_must_match_the_digest_and_repository(document, image, why):
    found = why_not([by(THEIRS, payload(NAME, DIGEST)), by(OURS, document)], [OURS.public_pem], parse(image), DIGEST)
    assert why in found
    assert bool(why) == bool(found)


def layer(signature="AAAA", size=3, **more):
    return {"mediaType": PAYLOAD, "digest": DIGEST, "size": size, "annotations": {ANNOTATION: signature}, **more}


def test_the_layers_of_a_manifest_of_signatures():
    others = [layer(mediaType="text/plain"), layer(annotations=None), layer(annotations={ANNOTATION: 1})]
    assert parse_layers({"layers": [*others, layer()]}) == [(DIGEST, 3, b"\0\0\0")]
    bad = [{}, {"layers": {}}, {"layers": [1]}, {"layers": [layer("?")]}, {"layers": [layer("A" * 5000)]},
           {"layers": [layer(size=PAYLOAD_BYTES_MAX + 1)]}]  # fmt: skip
    for document in bad:
        with pytest.raises(BadDocument):
            parse_layers(document)


def test_stored_signatures_round_trip():
    signatures = (Signed(b"a", b"b"), Signed(b"", b"\xff"))
    assert decode(encode(signatures)) == signatures
    for data in (b"{}", b'{"signatures": [1]}', b'{"signatures": [{}]}', b"x"):
        with pytest.raises(BadDocument):
            decode(data)


def pem(key):
    return key.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def test_unusable_public_keys_are_refused():
    private = ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    for text, why in (
        ("", "exactly one public key"),
        ("key", "exactly one public key"),
        (OURS.public_pem * 2, "exactly one public key"),
        (OURS.public_pem.replace("M", "N"), "exactly one public key"),
        (private.decode(), "a private key"),
        (pem(ec.generate_private_key(ec.SECP256K1()).public_key()), "unsupported key type"),
        (pem(dsa.generate_private_key(1024).public_key()), "unsupported key type"),
        (pem(rsa.generate_private_key(65537, 1024).public_key()), "2048 to 8192 bits"),
    ):
        with pytest.raises(BadKey, match=why) as refused:
            public_key(text)
        assert "BEGIN PRIVATE" not in str(refused.value)


@pytest.mark.parametrize(
    ("effect", "keys", "match", "path"),
    [
        (PolicyEffect.DENY, [OURS.public_pem], {}, None),
        (PolicyEffect.ALLOW, [OURS.public_pem, THEIRS.public_pem], {}, None),
        (PolicyEffect.AUDIT, [OURS.public_pem], {}, "spec.rules[0].effect"),
        (PolicyEffect.DENY, [], {}, "spec.rules[0].signatures.keys"),
        (PolicyEffect.DENY, [OURS.public_pem, "x"], {}, "spec.rules[0].signatures.keys[1]"),
        (PolicyEffect.DENY, [OURS.public_pem], {"roles": ("admin",)}, "spec.match"),
    ],
)
def test_a_bad_rule_is_refused_when_it_is_written(effect, keys, match, path):
    rule = PolicyRule("ours", effect, signatures=SignatureCondition(keys=tuple(keys)))
    found = policy_violations(Metadata("signed"), PolicySpec(match=PolicyMatch(**match), rules=(rule,)))
    assert [violation.path for violation in found] == ([] if path is None else [path])


class FakeSignatures:
    """The signatures of one image. `here` tells whether the image is on the node."""

    def __init__(self, *, here=True):
        self.here = here
        self.kept = ()

    async def signatures(self, digest):
        return self.kept if digest == DIGEST else ()

    async def keep(self, digest, signatures):
        if self.here:
            self.kept = tuple(signatures)


class Remote(Registry):
    """`places` maps each host to its signatures of DIGEST, or to an exception to raise."""

    def __init__(self, **places):
        super().__init__(RegistriesConfig(mirrors={"registry.lan": "mirror.lan"} if len(places) > 1 else {}))
        self.places = places
        self.asked = 0

    async def read(self, host: Host, reference, what, *, limit, accept=""):
        self.asked += 1
        held = self.places[host.address.partition(".")[0]]
        if isinstance(held, Exception):
            raise held
        image = signatures_image([(signed.payload, signed.signature) for signed in held])
        if what == f"manifests/{tag_of(DIGEST)}" and held:
            return image.manifest
        if what.startswith("blobs/"):
            return image.blobs[what.removeprefix("blobs/")]
        raise FailedPrecondition("there is none", reason=NOT_FOUND)


def demand(*signers):
    return SignatureDemand(f"{NAME}:1", tuple(s.public_pem for s in signers), "policy signed, rule ours")


def verify(trust, *demands, ask=True):
    async def tell():
        try:
            await trust.verify(f"{NAME}:1", DIGEST, demands, ask=ask)
        except CloudlessError as error:
            return error.reason
        return ""

    return asyncio.run(tell())


GOOD, FOREIGN = by(OURS, payload(NAME, DIGEST)), by(THEIRS, payload(NAME, DIGEST))


def test_verified_signature_is_cached():
    shelf, remote = FakeSignatures(here=False), Remote(registry=[FOREIGN, GOOD])
    trust = SignatureVerifier(shelf, remote)
    assert verify(trust, demand(OURS), ask=False) == "SignatureMissing"
    assert verify(trust, demand(OURS)) == ""
    shelf.here = True  # the image is now on the node
    assert verify(trust, demand(OURS), ask=False) == ""
    assert shelf.kept == (GOOD,)
    assert remote.asked == 3
    assert verify(SignatureVerifier(shelf, Remote(registry=[])), demand(OURS)) == ""
    # A second key is required, so the verifier asks the registry for a signature by that key.
    assert verify(trust, demand(OURS), demand(THEIRS)) == ""
    assert set(shelf.kept) == {GOOD, FOREIGN}
    assert verify(trust, SignatureDemand("another:1", (), "nobody")) == ""


def test_cache_keeps_signatures_for_each_required_key():
    shelf = FakeSignatures()
    for signer in (OURS, THEIRS):
        assert verify(SignatureVerifier(shelf, Remote(registry=[FOREIGN, GOOD])), demand(signer)) == ""
    restarted = SignatureVerifier(shelf, Remote(registry=Unavailable("away", reason="RegistryUnavailable", remedy="x")))
    assert [verify(restarted, demand(signer)) for signer in (OURS, THEIRS)] == ["", ""]


@pytest.mark.parametrize(
    ("places", "reason"),
    [
        ({"registry": []}, "SignatureMissing"),
        ({"registry": [FOREIGN]}, "SignatureInvalid"),
        ({"registry": [GOOD], "mirror": []}, ""),
        ({"registry": [GOOD], "mirror": [FOREIGN]}, ""),
        ({"registry": [], "mirror": [GOOD]}, ""),
        ({"registry": [], "mirror": [FOREIGN]}, "SignatureMissing"),
        ({"registry": Unavailable("away", reason="RegistryUnavailable", remedy="x"), "mirror": [GOOD]}, ""),
        ({"registry": Unavailable("away", reason="RegistryUnavailable", remedy="x")}, "RegistryUnavailable"),
    ],
)
def test_signatures_come_from_the_first_host_that_meets_the_requirement(places, reason):
    assert verify(SignatureVerifier(FakeSignatures(), Remote(**places)), demand(OURS)) == reason


def test_sigstore_bundle_format_is_reported():
    class Bundled(Remote):
        async def read(self, host, reference, what, *, limit, accept=""):
            if what == f"manifests/{DIGEST.replace(':', '-')}":
                return b'{"manifests": [{"artifactType": "application/vnd.dev.sigstore.bundle.v0.3+json"}]}'
            return await super().read(host, reference, what, limit=limit, accept=accept)

    with pytest.raises(FailedPrecondition, match=r"bundle format.*--new-bundle-format=false") as refused:
        asyncio.run(
            SignatureVerifier(FakeSignatures(), Bundled(registry=[])).verify(f"{NAME}:1", DIGEST, [demand(OURS)])
        )
    assert refused.value.reason == "SignatureMissing"
