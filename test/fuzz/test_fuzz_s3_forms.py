"""Bucket policies, forms and their policies on arbitrary input: a result or a refusal, and nothing else."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from urllib3 import encode_multipart_formdata

from cloudless.agent.storage.s3 import form_policy
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.form import Form
from cloudless.errors import InvalidArgument
from cloudless.resources.bucket import policy

SETTINGS = settings(max_examples=300, deadline=None, suppress_health_check=list(HealthCheck))
WORDS = st.sampled_from(["*", "eq", "$key", "content-length-range", "StringLike", "s3:prefix"]) | st.text(max_size=4)
VALUES = st.recursive(
    WORDS | st.none() | st.integers() | st.floats(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(WORDS, inner, max_size=2),
    max_leaves=6,
)
STATEMENT = {"Effect": "Allow", "Principal": "*", "Action": policy.LIST, "Resource": "arn:aws:s3:::b", "Condition": {}}
FILE = b"\r\n--edg\r\n--" * 3
BODY, TYPE = encode_multipart_formdata({"Key": "a/${filename}", "file": ("C:\\b", FILE), "go": ""}, "edge")


async def read(body, step):
    pieces = (body[at : at + step] for at in range(0, len(body), step))

    async def receive(enough):
        return next(pieces, b"")

    form, data = Form(TYPE, receive), b""
    fields = await form.fields()
    while piece := await form.file_piece(range(1000)):
        data += piece
    return fields, data


@SETTINGS
@given(st.sampled_from(list(STATEMENT)), VALUES)
def test_bucket_policy(name, value):
    with contextlib.suppress(InvalidArgument):
        parsed = policy.parse(json.dumps({"Statement": STATEMENT | {name: value}}), "b")
        assert not policy.allows(parsed, policy.GET, "k")


@SETTINGS
@given(VALUES)
def test_no_condition_widens_a_form_policy(condition):
    conditions = [{"bucket": "b"}, ["content-length-range", 1, 5], condition]
    text = json.dumps({"expiration": "2030-01-01T00:00:00Z", "conditions": conditions})
    with contextlib.suppress(S3Error):
        sizes = form_policy.check({"policy": base64.b64encode(text.encode()).decode()}, bucket="b", now_ms=0)
        assert set(sizes) <= {1, 2, 3, 4, 5}


@SETTINGS
@given(st.integers(1, len(BODY)), st.integers(0, len(BODY) - 3), st.binary(max_size=8))
def test_form_in_pieces_cut_and_changed(step, at, noise):
    assert asyncio.run(read(BODY, step)) == ({"key": "a/b"}, FILE)
    with pytest.raises(S3Error):
        asyncio.run(read(BODY[:at], step))
    with contextlib.suppress(S3Error):
        asyncio.run(read(BODY[:at] + noise + BODY[at + 1 :], step))


def test_a_form_is_bounded_before_its_file():
    for body in (b"x" * (3 << 20) + b"\r\n" + BODY, BODY.replace(b"a/$", b"a" * 70_000)):
        with pytest.raises(S3Error, match="at most"):
            asyncio.run(read(body, 1 << 16))
