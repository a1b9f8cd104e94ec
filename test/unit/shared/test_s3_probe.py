"""Which lifecycle rules free the space of deleted snapshots in a versioned bucket."""

from unittest import mock

import pytest

from cloudless.errors import PermissionDenied
from cloudless.s3 import probe

RULE = {"Status": "Enabled", "NoncurrentVersionExpiration": {"NoncurrentDays": 30}}


def advice(rules, *, keeps_versions=True, prefix="home/5f/"):
    directory = mock.Mock(keeps_versions=keeps_versions, prefix=prefix, lifecycle_rules=mock.Mock(side_effect=[rules]))
    return probe.missing_rule_above(directory)


@pytest.mark.parametrize(
    ("rule", "frees"),
    [
        (RULE, True),
        (RULE | {"Filter": {"Prefix": "home/"}}, True),
        (RULE | {"Prefix": "other/"}, False),
        (RULE | {"Filter": {"And": {"Prefix": "home/", "Tags": [{"Key": "a", "Value": "b"}]}}}, False),
        (RULE | {"Status": "Disabled"}, False),
        (RULE | {"NoncurrentVersionExpiration": {"NoncurrentDays": 30, "NewerNoncurrentVersions": 1}}, False),
        ({"Status": "Enabled", "Expiration": {"ExpiredObjectDeleteMarker": True}}, False),
    ],
)
def test_a_rule_counts_only_if_it_expires_every_deleted_object(rule, frees):
    assert ("add a lifecycle rule for the prefix 'home/'" not in advice([rule])) == frees


def test_a_bucket_without_versions_needs_none_and_unreadable_rules_are_reported():
    assert not advice([], keeps_versions=False)
    assert "for the prefix ''" in advice([], prefix="5f/")
    assert "s3:GetLifecycleConfiguration" in advice(PermissionDenied("no"))
