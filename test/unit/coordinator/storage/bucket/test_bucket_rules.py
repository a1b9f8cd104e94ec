"""Bucket names and manifests."""

from pathlib import Path

import pytest

from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_spec
from cloudless.core.spec import BucketUse, Container, Metadata
from cloudless.core.spec_schema import spec_schema_of
from cloudless.core.storage.bucket_access import validate_bucket_name
from cloudless.core.syntax.quantity import QuantityError, format_age, parse_age
from cloudless.manifest.parse import Source, parse
from cloudless.resources.bucket.model import BucketSpec, BucketTag, CorsRule, ExpiryRule
from cloudless.resources.bucket.rules import validate_bucket
from cloudless.testing.fakes.fabric_model import service

DAY_MS = 86_400_000
GET = CorsRule(origins=("https://*.example.com",), methods=("GET",))


@pytest.mark.parametrize("name", ["abc", "a" * 63, "my.example.s3.bucket", "3d-models", "a--b", "1.2.3", "volume-1"])
def test_valid_names(name):
    assert list(validate_bucket(Metadata(name, "default"), BucketSpec())) == []


@pytest.mark.parametrize(
    "name",
    [
        *("", "ab", "a" * 64, "Photos", "my_bucket", "-ab", "ab-", "a..b", "a.-b", "a-.b", "abc\n", "caf\u00e9"),
        *("192.168.5.4", "xn--abc", "sthree-abc", "abc-s3alias", "abc--x-s3", "volume-" + "0" * 32),
    ],
)
def test_invalid_names(name):
    assert len(list(validate_bucket_name(name, "name"))) == 1


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        (BucketSpec(replication_factor=8), "spec.replicationFactor"),
        (BucketSpec(storage_class="warm"), "spec.storageClass"),
        (BucketSpec(quota_bytes=-1), "spec.quota"),
        (BucketSpec(versioning="off"), "spec.versioning"),
        (BucketSpec(expiry=(ExpiryRule(prefix="logs/"),)), "spec.expiry[0]"),
        (BucketSpec(expiry=(ExpiryRule(after_ms=-1),)), "spec.expiry[0].after"),
        (BucketSpec(expiry=(ExpiryRule("a", after_ms=1),) * 2), "spec.expiry[1].id"),
        (BucketSpec(expiry=(ExpiryRule(after_ms=1),) * 101), "spec.expiry"),
        (BucketSpec(expiry=(ExpiryRule(prefix="p" * 1000, after_ms=1),) * 40), "spec"),
        (BucketSpec(expiry=(ExpiryRule(tags=(BucketTag("a"),), uploads_after_ms=1),)), "spec.expiry[0].uploadsAfter"),
        (BucketSpec(cors=(replace(GET, methods=("PATCH",)),)), "spec.cors[0].methods"),
        (BucketSpec(cors=(replace(GET, origins=("*.*",)),)), "spec.cors[0].origins"),
        (BucketSpec(cors=(replace(GET, expose_headers=("a\r\nb",)),)), "spec.cors[0].exposeHeaders"),
        (BucketSpec(cors=(GET, CorsRule())), "spec.cors[1]"),
        (BucketSpec(tags=(BucketTag("a", "1"), BucketTag("a", "2"))), "spec.tags"),
        (BucketSpec(tags=(BucketTag("a", "v" * 257),)), "spec.tags[0].value"),
    ],
)
def test_invalid_specs(spec, path):
    assert [each.path for each in validate_bucket(Metadata("photos", "default"), spec)] == [path]


@pytest.mark.parametrize(("text", "ms"), [("30d", 30 * DAY_MS), ("1d12h", DAY_MS * 3 // 2), ("1m30s", 90_000)])
def test_ages_have_days(text, ms):
    assert (parse_age(text), format_age(ms)) == (ms, text)


@pytest.mark.parametrize("text", ["30", "d", "1.5d", "-1d", "1d2", "1h1d", "1234567d"])
def test_invalid_ages(text):
    with pytest.raises(QuantityError, match="30d"):
        parse_age(text)


def test_a_workload_that_names_a_bucket_needs_new_agents_and_a_network():
    spec = replace(service(), bucket=BucketUse("photos"))
    assert spec_schema_of(spec) == 16

    def paths(**changes):
        return [each.path for each in validate_spec(replace(spec, **changes)) if "bucket" in each.path]

    assert paths() == []
    assert paths(bucket=BucketUse()) == paths(bucket=BucketUse("volume-" + "0" * 32)) == ["spec.bucket.name"]
    assert paths(containers=(Container("main", module="app:1"),)) == ["spec.bucket"]


def test_the_example():
    path = Path(__file__).parents[5] / "config" / "examples" / "buckets" / "reports.yaml"
    bucket, workload = parse([Source(path.name, path.read_bytes())]).documents
    assert bucket.spec.expiry == (ExpiryRule(after_ms=30 * DAY_MS, uploads_after_ms=7 * DAY_MS),)
    assert workload.spec.bucket == BucketUse(bucket.metadata.name)
