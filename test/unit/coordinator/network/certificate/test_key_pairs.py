"""Validation of a certificate and its key from a user's secret."""

import time

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from cloudless.coordinator.network.ingress.issuance.key_pairs import validate
from cloudless.errors import InvalidArgument
from cloudless.testing.network.certificates import self_signed

HOST = "a.example.org"
GOOD = self_signed(HOST)


def check(data, host=HOST):
    return validate(data["tls.crt"], data["tls.key"], host=host, now_ms=int(time.time() * 1000))


@pytest.mark.parametrize(
    ("name", "host"),
    [("A.example.org", HOST), ("*.example.org", HOST), ("*.example.org", "*.example.org"), ("other.example", "")],
)
def test_a_certificate_covers_its_names(name, host):
    data = self_signed(name)
    assert check(data, host).chain_pem == data["tls.crt"]


def test_only_the_certificates_and_the_key_are_passed_on():
    data = self_signed(HOST, key=rsa.generate_private_key(65537, 2048))
    both = b"Bag Attributes\n" + data["tls.key"] + data["tls.crt"]
    pair = check({"tls.crt": both, "tls.key": both})
    assert (pair.chain_pem, pair.key_pem) == (data["tls.crt"], data["tls.key"])


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda: self_signed("example.org", "*.a.example.org", "*.org"), "does not cover a.example.org"),
        (lambda: self_signed(), "no DNS name"),
        (lambda: self_signed(HOST, days=(-9, -1)), "expired on"),
        (lambda: self_signed(HOST, days=(1, 9)), "not valid before"),
        (lambda: self_signed(HOST, usage=ExtendedKeyUsageOID.CLIENT_AUTH), "not for TLS servers"),
        (lambda: self_signed(HOST, key=rsa.generate_private_key(65537, 1024)), "key type"),
        (lambda: self_signed(HOST, key=ec.generate_private_key(ec.SECP256K1())), "key type"),
        (lambda: GOOD | {"tls.key": self_signed(HOST)["tls.key"]}, "is not the key"),
        (lambda: GOOD | {"tls.key": GOOD["tls.key"][:90]}, "no readable PEM private key"),
        (lambda: GOOD | {"tls.crt": GOOD["tls.key"]}, "no readable PEM certificate"),
        (lambda: GOOD | {"tls.crt": GOOD["tls.crt"] * 11}, "more than 10"),
        (lambda: GOOD | {"tls.crt": b"x" * 40_000}, "larger than"),
    ],
)
def test_an_unusable_certificate_is_refused_with_its_cause(make, message):
    with pytest.raises(InvalidArgument, match=message):
        check(make())
