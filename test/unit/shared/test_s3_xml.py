"""The readers of S3's XML take memory in proportion to its size, and still take what real clients send."""

import tracemalloc

import pytest
from botocore.serialize import create_serializer
from botocore.session import Session

from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.operations import delete, multipart
from cloudless.errors import FailedPrecondition
from cloudless.s3 import endpoint as s3_endpoint
from cloudless.testing.fakes import s3 as fake


def repeated(pattern: bytes, count: int) -> bytes:
    return b"".join(pattern % number for number in range(count))


COSTLY = {
    "namespace": b'<Delete xmlns="%s">%s</Delete>' % (b"u" * 30_000, repeated(b"<k%d/>", 2000)),
    "prefixed attributes": b'<Delete xmlns:p="%s" %s/>' % (b"u" * 20_000, repeated(b'p:a%d="" ', 2000)),
    "attributes": b"<Delete %s/>" % repeated(b'a%d="" ', 100_000),
    "names": b"<Delete>%s</Delete>" % repeated(b"<k%d/>", 100_000),
    "depth": b"<Delete>" + b"<a>" * 100_000,
    "entities": b'<!DOCTYPE Delete [<!ENTITY a "%s">]><Delete>%s</Delete>' % (b"a" * 5000, b"&a;" * 5000),
}


@pytest.mark.parametrize("name", COSTLY)
def test_a_costly_body_is_refused_in_little_memory(name):
    tracemalloc.start()
    try:
        with pytest.raises(S3Error):
            delete.parse_deletions(COSTLY[name])
        assert tracemalloc.get_traced_memory()[1] < 4 * 2**20
    finally:
        tracemalloc.stop()


def body_of(operation: str, **parameters) -> bytes:
    model = Session().get_service_model("s3").operation_model(operation)
    return create_serializer("rest-xml").serialize_to_request({"Bucket": "b", **parameters}, model)["body"]


def test_the_largest_requests_of_botocore_are_read():
    keys = [f"{number:04}<&é" + "k" * 1016 for number in range(1000)]
    deletions, _ = delete.parse_deletions(body_of("DeleteObjects", Delete={"Objects": [{"Key": key} for key in keys]}))
    assert [each.key for each in deletions] == keys
    parts = [{"PartNumber": n, "ETag": f'"{n:032x}"', "ChecksumSHA256": "A" * 43 + "="} for n in range(1, 10_001)]
    body = body_of("CompleteMultipartUpload", Key="k", UploadId="u", MultipartUpload={"Parts": parts})
    assert [each.number for each in multipart.parse_parts(body)] == list(range(1, 10_001))


@pytest.mark.parametrize("answer", [COSTLY["namespace"], b"<a>%s</a>" % (b" " * 9 * 2**20)], ids=["namespace", "size"])
def test_a_costly_answer_of_an_endpoint_is_refused(answer, monkeypatch):
    monkeypatch.setattr(fake, "_listing", lambda *_: answer)
    monkeypatch.setattr(fake, "_error", lambda _: answer)
    with fake.served(fake.MemoryObjects()) as location:
        bucket = s3_endpoint.S3Directory(location)
        with pytest.raises(FailedPrecondition, match="not from an S3 server"):
            bucket.sizes()
        with pytest.raises(FailedPrecondition, match="404"):
            bucket.get("absent", bytes_max=1)
        bucket.put("k", b"<not xml")
        assert bucket.get("k", bytes_max=100) == b"<not xml"
        bucket.close()
