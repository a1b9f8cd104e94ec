"""The parsers of the S3 API on arbitrary and mutated input: a result or an S3 error, and nothing else."""

from __future__ import annotations

import contextlib
from xml.etree import ElementTree

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.agent.storage.s3 import documents, routes, signature
from cloudless.agent.storage.s3.aws_chunked import ChunkDecoder
from cloudless.agent.storage.s3.body import Body
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.operations import attributes, conditions, copy, cors, delete, lifecycle, multipart
from cloudless.agent.storage.s3.operations.listing import key_of
from cloudless.agent.storage.s3.operations.tagging import parse_tags
from cloudless.agent.storage.s3.request import parse_request
from cloudless.api.v1.object_pb2 import ObjectRecord

SETTINGS = settings(max_examples=300, deadline=None, suppress_health_check=list(HealthCheck))
NOW_MS = 1_369_353_600_000
SCOPE = "KEY/20130524/us-east-1/s3/aws4_request"
HEADS = [
    f"/b/k%20?partNumber=1&uploadId=u\nhost:h\nx-amz-date:20130524T000000Z\nx-amz-content-sha256:UNSIGNED-PAYLOAD\n"
    f"authorization:AWS4-HMAC-SHA256 Credential={SCOPE},SignedHeaders=host;x-amz-date,Signature=00",
    f"/k\nhost:b.s3\ndate:Fri, 24 May 2013 00:00:00 GMT\nx-amz-content-sha256:{'0' * 64}\ncontent-length:1\n"
    f"authorization:AWS4-HMAC-SHA256 Credential={SCOPE},SignedHeaders=date;host,Signature=00",
    f"/b/k?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={SCOPE}&X-Amz-Date=20130524T000000Z&X-Amz-Expires=60"
    "&X-Amz-SignedHeaders=host&X-Amz-Signature=00\nhost:h",
    "/b/k?AWSAccessKeyId=KEY&Expires=1369353660&Signature=AA%3D&x-amz-meta-a=b\nhost:h",
    '/b/k\nx-amz-tagging:a=b&c\nx-amz-meta-a:b\ncontent-encoding:gzip, aws-chunked\nrange:bytes=1-2\nif-match:"e"\n'
    "if-modified-since:Fri, 24 May 2013 00:00:00 +0100\nx-amz-copy-source:/b/k%2B?versionId=v\ncontent-md5:AAAA\n"
    "x-amz-checksum-crc32:AAAAAA==",
]
TAG = "<Tag><Key>a</Key><Value>b</Value></Tag>"
DOCUMENTS = [
    (
        lambda data: parse_tags(data, 10),
        f'<?xml version="1.0" encoding="UTF-8"?><Tagging><TagSet>{TAG}</TagSet></Tagging>',
    ),
    (
        delete.parse_deletions,
        "<Delete><Object><Key>k</Key><Size>1</Size><LastModifiedTime>2013-05-24T00:00:00Z</LastModifiedTime></Object>"
        "<Quiet>true</Quiet></Delete>",
    ),
    (
        multipart.parse_parts,
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>e</ETag><ChecksumCRC32>AA</ChecksumCRC32>"
        "</Part></CompleteMultipartUpload>",
    ),
    (
        cors.parse_rules,
        "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>"
        "<MaxAgeSeconds>1</MaxAgeSeconds></CORSRule></CORSConfiguration>",
    ),
    (
        lifecycle.parse_rules,
        f"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><And><Prefix>p</Prefix>{TAG}</And></Filter>"
        "<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>",
    ),
]
PIECES = st.binary(max_size=6) | st.sampled_from(
    [b"9" * 12, b"9" * 5000, b"-", b"%ff", b"%00", b"%0d%0a", b"&#0;", b"<a/>", b"\xff", b"\r\n", "²".encode()]
)
EDITS = st.lists(st.tuples(st.integers(0, 400), st.integers(0, 4), PIECES), max_size=3)


def mutated(seed: bytes, edits: list[tuple[int, int, bytes]]) -> bytes:
    for position, removed, inserted in edits:
        position %= len(seed) + 1
        seed = seed[:position] + inserted + seed[position + removed :]
    return seed


@SETTINGS
@given(st.sampled_from(HEADS), EDITS)
def test_request_heads(seed, edits):
    target, *lines = mutated(seed.encode(), edits).decode("utf-8", "surrogateescape").split("\n")
    try:
        request = parse_request("PUT", target, [line.partition(":")[::2] for line in lines], ("s3",))
    except S3Error as error:
        documents.render("Error", {"Message": error.message})
        return
    with pytest.raises(S3Error):
        signature.verify(request, signature.read_claim(request, NOW_MS), "secret")
    headers = request.headers
    for parse in (
        lambda: routes.select(request),
        lambda: Body(headers, None, None),
        lambda: attributes.from_headers(headers),
        lambda: conditions.of_write(headers),
        lambda: conditions.is_modified(headers, ObjectRecord(etag="e")),
        lambda: conditions.parse_range(headers.get("range", "")),
        lambda: copy.parse_source(headers.get("x-amz-copy-source", "")),
        lambda: key_of(request.key),
    ):
        with contextlib.suppress(S3Error):
            parse()


@SETTINGS
@given(st.sampled_from(DOCUMENTS), EDITS)
def test_documents(case, edits):
    parse, seed = case
    try:
        parse(mutated(seed.encode(), edits))
    except S3Error:
        assert edits


@pytest.mark.parametrize(
    "data",
    [
        b'<!DOCTYPE Delete [<!ENTITY a "aaaa">]><Delete><Object><Key>&a;</Key></Object></Delete>',
        b"<Delete>" + b"<Object/>" * 200_000 + b"</Delete>",
        b"<Delete>" + b"<Object>" * 20_000 + b"</Object>" * 20_000 + b"</Delete>",
    ],
    ids=["entity", "wide", "deep"],
)
def test_documents_that_would_be_costly_are_refused(data):
    with pytest.raises(S3Error):
        delete.parse_deletions(data)


@SETTINGS
@given(st.text(st.characters(codec="utf-8", min_codepoint=32, max_codepoint=0xFFFD) | st.sampled_from("\t\r\n<&]>")))
def test_text_stays_text(text):
    assert ElementTree.fromstring(documents.render("Error", {"Key": text})).findtext("Key") == text


@SETTINGS
@given(st.lists(st.binary(min_size=1, max_size=40), max_size=4), EDITS, st.integers(1, 50))
def test_chunks_decode_alike_however_they_arrive(chunks, edits, step):
    wire = mutated(b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks) + b"0\r\na:b\r\n\r\n", edits)

    def decode(step: int):
        decoder = ChunkDecoder(None)
        try:
            return b"".join(decoder.feed(wire[n : n + step]) for n in range(0, len(wire), step)), decoder.finish()
        except S3Error:
            return None

    assert decode(step) == decode(len(wire) + 1)
    assert edits or decode(step) == (b"".join(chunks), {"a": "b"})


@SETTINGS
@given(st.text("0123456789-", max_size=5), st.integers(0, 120))
def test_a_range_lies_within_its_object(text, size):
    if wanted := conditions.parse_range(f"bytes={text}"):
        with contextlib.suppress(S3Error):
            start, stop = conditions.resolve_range(wanted, size)
            assert 0 <= start < stop <= size
