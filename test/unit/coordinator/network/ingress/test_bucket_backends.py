"""The rules for a bucket as the backend of an ingress."""

from __future__ import annotations

import pytest

from cloudless.coordinator.network.ingress.ownership import check_claim
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists
from cloudless.resources.ingress.buckets import IngressBucket
from cloudless.resources.ingress.model import Ingress, IngressBasicAuth, IngressRule, IngressSpec
from cloudless.resources.ingress.validation import validate_ingress

HOST, METADATA = "a.example.org", Metadata("a", "default")
SITE, S3 = IngressBucket("docs", "site"), IngressBucket("docs")


@pytest.mark.parametrize(
    ("rule", "options", "cause"),
    [
        ({"bucket": IngressBucket("*", "site")}, {}, "bucket name"),
        ({"bucket": IngressBucket("a b'")}, {}, "bucket name"),
        ({"bucket": IngressBucket("docs", "web")}, {}, "not a mode"),
        ({"bucket": SITE, "service": "web"}, {}, "no service"),
        ({"bucket": S3, "path": "/s3"}, {}, "sign the path"),
        ({"bucket": S3}, {"basic_auth": IngressBasicAuth("users")}, "Authorization"),
        ({"bucket": SITE}, {"console": True}, "whole host"),
    ],
)
def test_invalid_rules(rule, options, cause):
    [violation] = validate_ingress(METADATA, IngressSpec((IngressRule(HOST, **rule),), **options))
    assert cause in violation.message


def test_a_bucket_is_never_in_the_origin_of_the_console():
    specs = IngressSpec((IngressRule(HOST),), console=True), IngressSpec((IngressRule(HOST, "/docs", bucket=SITE),))
    for first, second in (specs, specs[::-1]):
        with pytest.raises(AlreadyExists, match="console"):
            check_claim({("default", "a"): Ingress(METADATA, first)}, ("default", "b"), second)
