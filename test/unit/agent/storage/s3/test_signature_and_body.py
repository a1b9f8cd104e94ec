"""Signatures and bodies, against botocore's signers and the examples of the Amazon S3 API reference."""

from __future__ import annotations

import base64
import hashlib
import io
import time
from urllib.parse import quote, urlsplit

import pytest
from botocore.auth import HmacV1QueryAuth, S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.httpchecksum import AwsChunkedWrapper, Crc32Checksum

from cloudless.agent.storage.s3 import checksums, signature
from cloudless.agent.storage.s3.body import Body
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.request import Request, parse_request
from cloudless.api.v1.object_pb2 import PartRecord

CREDENTIALS = Credentials("KEY", "secret")
SIGNERS = {
    "header": S3SigV4Auth(CREDENTIALS, "s3", "any-region"),
    "presigned": S3SigV4QueryAuth(CREDENTIALS, "s3", "us-east-1", expires=3600),
    "presigned-v2": HmacV1QueryAuth(CREDENTIALS, expires=3600),
}
KEYS = ["plain", "a b+c", "100%", "%41", "a//../b/", "/lead", "größe/日本語", "?&=#;*'(~)"]
HOUR_MS = 3_600_000


def signed(form: str, key: str = "k", **headers: str) -> tuple[str, dict[str, str]]:
    url = f"http://gateway:9000/photos/{quote(key)}?versionId=v%201&partNumber=2"
    request = AWSRequest("PUT", url, headers={"x-amz-meta-note": "a  b", **headers})
    SIGNERS[form].add_auth(request)
    parts = urlsplit(request.url)
    return f"{parts.path}?{parts.query}", {"Host": parts.netloc, **request.headers}


def check(target: str, headers: dict[str, str], *, method="PUT", secret="secret", later_ms=0) -> Request:
    request = parse_request(method, target, headers.items(), ())
    signature.verify(request, signature.read_claim(request, int(time.time() * 1000) + later_ms), secret)
    return request


def refusal(*arguments, **options) -> str:
    with pytest.raises(S3Error) as raised:
        check(*arguments, **options)
    return raised.value.code


@pytest.mark.parametrize("form", SIGNERS)
def test_a_signed_request_keeps_its_key_and_parameters(form):
    for key in KEYS:
        request = check(*signed(form, key))
        assert (request.bucket, request.key, request.query) == ("photos", key, {"versionId": "v 1", "partNumber": "2"})
        assert request.headers["x-amz-meta-note"] == "a  b"


@pytest.mark.parametrize("form", SIGNERS)
def test_a_changed_request_is_refused(form):
    target, headers = signed(form)
    assert refusal(target, headers, secret="other") == "SignatureDoesNotMatch"
    assert refusal(target, headers, method="DELETE") == "SignatureDoesNotMatch"
    for old, new in (("/k?", "/l?"), ("/photos/", "/videos/"), ("partNumber=2", "partNumber=3"), ("?", "?tagging&")):
        assert refusal(target.replace(old, new), headers) == "SignatureDoesNotMatch"
    assert refusal(f"{target}&x-amz-copy-source=b/k", headers) == "SignatureDoesNotMatch"
    assert refusal(target, headers | {"x-amz-copy-source": "b/k"}) in ("AccessDenied", "SignatureDoesNotMatch")
    assert refusal(f"{target}&partNumber=3", headers) == "InvalidArgument"


def test_signature_time_is_checked_against_the_fabric_clock():
    check(*signed("header"), later_ms=10 * 60_000)
    for later_ms in (HOUR_MS, -HOUR_MS):
        assert refusal(*signed("header"), later_ms=later_ms) == "RequestTimeTooSkewed"
    for form in ("presigned", "presigned-v2"):
        check(*signed(form), later_ms=HOUR_MS // 2)
        for later_ms in (2 * HOUR_MS, -8 * 24 * HOUR_MS):
            assert refusal(*signed(form), later_ms=later_ms) == "AccessDenied"


def test_path_escaping_may_differ_from_the_signed_form():
    target, headers = signed("presigned", "a(b)")
    assert check(target.replace("%28", "("), headers).key == "a(b)"


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("my.photos.s3.example:443", ("my.photos", "a/b")),
        ("PHOTOS.S3.example.", ("photos", "a/b")),
        ("s3.example", ("a", "b")),
        ("10.0.0.1:9000", ("a", "b")),
        ("[::1]:9000", ("a", "b")),
        ("notexample", ("a", "b")),
    ],
)
def test_addressing_styles(host, expected):
    request = parse_request("GET", "/a/b", [("Host", host)], ("example", "s3.example"))
    assert (request.bucket, request.key) == expected


async def read(headers: dict[str, str], wire: bytes, signatures=None, *, step: int = 1 << 20, limit=1 << 20) -> bytes:
    stream = io.BytesIO(wire)

    async def receive() -> bytes:
        return stream.read(step)

    return b"".join([piece async for piece in Body(headers, signatures, receive).stream(limit)])


# "Signature Calculations for the Authorization Header: Transferring Payload in Multiple Chunks", and with a trailer.
EXAMPLE_SECRET = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"
EXAMPLES = {
    False: (
        "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9",
        "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
        "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497",
        "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9",
    ),
    True: (
        "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e",
        "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
        "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7",
        "2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992",
    ),
}
EXAMPLE_TRAILER = (
    "x-amz-checksum-crc32c:sOO8/Q==\r\n"
    "x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n"
)


async def read_example(trailer: bool, change=lambda wire: wire, step: int = 1 << 20) -> bytes:
    seed, first, second, last = EXAMPLES[trailer]
    headers = {
        "content-encoding": "aws-chunked",
        "host": "s3.amazonaws.com",
        "x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" + "-TRAILER" * trailer,
        "x-amz-date": "20130524T000000Z",
        "x-amz-decoded-content-length": "66560",
        "x-amz-storage-class": "REDUCED_REDUNDANCY",
    } | ({"x-amz-trailer": "x-amz-checksum-crc32c"} if trailer else {"content-length": "66824"})
    scope, names = "KEY/20130524/us-east-1/s3/aws4_request", ";".join(sorted(headers))
    headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={scope},SignedHeaders={names},Signature={seed}"
    request = parse_request("PUT", "/examplebucket/chunkObject.txt", headers.items(), ())
    signatures = signature.verify(request, signature.read_claim(request, 1_369_353_600_000), EXAMPLE_SECRET)
    wire = (
        f"10000;chunk-signature={first}\r\n{'a' * 65536}\r\n400;chunk-signature={second}\r\n{'a' * 1024}\r\n"
        f"0;chunk-signature={last}\r\n{EXAMPLE_TRAILER * trailer}\r\n"
    )
    return await read(request.headers, change(wire).encode(), signatures, step=step)


@pytest.mark.parametrize("trailer", [False, True])
async def test_signed_chunks_of_the_reference(trailer):
    for step in (7, 4096, 1 << 20):
        assert await read_example(trailer, step=step) == b"a" * 66560


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (lambda wire: wire.replace("a" * 9, "a" * 8 + "b", 1), "SignatureDoesNotMatch"),
        (lambda wire: wire[wire.index("400;") :], "SignatureDoesNotMatch"),
        (lambda wire: wire.replace("signature=2ca", "signature=3ca"), "SignatureDoesNotMatch"),
        (lambda wire: wire.replace("sOO8", "tOO8"), "SignatureDoesNotMatch"),
        (lambda wire: wire[: wire.index("x-amz-trailer-signature")], "SignatureDoesNotMatch"),
        (lambda wire: wire[: wire.index("x-amz-checksum")], "MalformedTrailerError"),
        (lambda wire: wire[: wire.index("\r\n0;")], "IncompleteBody"),
        (lambda wire: "400" + wire[wire.index("\r\n") :], "IncompleteBody"),
    ],
)
async def test_changed_signed_chunks_are_refused(change, code):
    with pytest.raises(S3Error) as raised:
        await read_example(True, change)
    assert raised.value.code == code


async def test_unsigned_chunks_of_botocore():
    data, name = bytes(range(256)) * 40, "x-amz-checksum-crc32"
    wire = AwsChunkedWrapper(io.BytesIO(data), Crc32Checksum, name, chunk_size=3000).read()
    headers = {"x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "x-amz-trailer": name}
    for step in (1, 1000):
        assert await read(headers, wire, step=step) == data
    with pytest.raises(S3Error, match="CRC32 checksum"):
        await read(headers, wire.replace(b"abc", b"abd", 1))
    for length in (len(data) - 1, len(data) + 1):
        with pytest.raises(S3Error, match="announced"):
            await read(headers | {"x-amz-decoded-content-length": str(length)}, wire)
    with pytest.raises(S3Error, match="at most 5000 bytes"):
        await read(headers, wire, step=1000, limit=5000)


# Of "123456789": the check values of the CRC catalogue, and the output of xxhsum.
CHECK_VALUES = {
    "CRC32": "cbf43926",
    "CRC32C": "e3069283",
    "CRC64NVME": "ae8b14860a799888",
    "XXHASH64": "8cb841db40e6ae83",
    "XXHASH3": "72dcb18b67a17dff",
    "XXHASH128": "33119477ede5dcd5e9716427681d5860",
} | {name: hashlib.new(name, b"123456789").hexdigest() for name in ("MD5", "SHA1", "SHA256", "SHA512")}


def encoded(algorithm: str) -> str:
    return base64.b64encode(bytes.fromhex(CHECK_VALUES[algorithm])).decode()


def test_the_algorithms_are_those_of_the_api_model():
    from botocore.session import Session

    assert set(Session().get_service_model("s3").shape_for("ChecksumAlgorithm").enum) == set(checksums.ALGORITHMS)


@pytest.mark.parametrize(
    "headers",
    [{f"x-amz-checksum-{name.lower()}": encoded(name)} for name in CHECK_VALUES]
    + [{"content-md5": encoded("MD5")}, {"x-amz-content-sha256": CHECK_VALUES["SHA256"]}],
    ids=lambda headers: next(iter(headers)),
)
async def test_a_body_must_match_its_checksum(headers):
    assert await read(headers, b"123456789", step=4) == b"123456789"
    with pytest.raises(S3Error, match="does not match"):
        await read(headers, b"123456780")


@pytest.mark.parametrize("algorithm", checksums.CRCS)
def test_the_crcs_of_parts_combine_to_that_of_the_object(algorithm):
    parts = []
    for data in (b"12", b"", b"3456789"):
        digests = checksums.Digests(algorithm)
        digests.update(data)
        parts.append(PartRecord(size=len(data), checksum=digests.checksum))
    assert checksums.of_parts(algorithm, parts, composite=False).value == encoded(algorithm)
