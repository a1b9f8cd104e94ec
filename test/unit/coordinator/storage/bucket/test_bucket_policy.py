"""Which bucket policies are accepted, and what they allow."""

from __future__ import annotations

import json

import pytest

from cloudless.errors import InvalidArgument
from cloudless.resources.bucket import policy

ARN = "arn:aws:s3:::docs"


def document(**changes):
    statement = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": policy.GET, "Resource": f"{ARN}/*"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | changes]})


@pytest.mark.parametrize(
    ("pattern", "inside", "outside"),
    [
        ("a/*", "a/b/\nc", "ab"),
        ("*.p?g", "a/b.png", "b.png\n"),
        ("[ab]", "[ab]", "a"),
        ("*a" * 50 + "b", "a" * 50 + "b", "a" * 999),
    ],
    ids=range(4),
)
def test_resources_match_as_in_s3(pattern, inside, outside):
    parsed = policy.parse(document(Resource=f"{ARN}/{pattern}"), "docs")
    assert policy.allows(parsed, policy.GET, inside)
    assert not policy.allows(parsed, policy.GET, outside)
    assert not policy.allows(parsed, policy.LIST, inside)


@pytest.mark.parametrize(("operator", "allowed"), [("StringLike", ["a/*", "a/b"]), ("StringEquals", ["a/*"])])
def test_a_listing_can_be_limited_to_prefixes(operator, allowed):
    parsed = policy.parse(
        document(Action=policy.LIST, Resource=ARN, Condition={operator: {"s3:prefix": "a/*"}}), "docs"
    )
    assert [each for each in ("", "a", "a/*", "a/b") if policy.allows(parsed, policy.LIST, each)] == allowed


@pytest.mark.parametrize(
    "change",
    [
        {"Effect": "Deny"},
        {"Principal": {"AWS": "arn:aws:iam::1:root"}},
        {"Action": "s3:*"},
        {"Action": [policy.GET, "s3:PutObject"]},
        {"NotResource": f"{ARN}/private/*"},
        {"Resource": ARN + "/${aws:username}/*"},
        {"Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}},
        {"Action": policy.LIST, "Resource": ARN, "Condition": {"StringLike": {"s3:prefix": "a", "aws:Referer": "b"}}},
    ],
)
def test_a_policy_that_says_more_is_refused(change):
    with pytest.raises(InvalidArgument, match="does not enforce"):
        policy.parse(document(**change), "docs")


def test_malformed_policies():
    twice = document().replace('"Effect"', '"Effect": "Deny", "Effect"')
    resources = (ARN, f"{ARN}2/*", [], 1, [f"{ARN}/{n}" for n in range(201)])
    for text in ("", "[" * 9999, "{}", twice, document(Sid="a" * 30_000), *(document(Resource=r) for r in resources)):
        with pytest.raises(InvalidArgument, match="is invalid"):
            policy.parse(text, "docs")
