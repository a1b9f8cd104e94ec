"""Verifies signature version 4, in headers, presigned URLs and forms, and version 2 in presigned URLs and forms.

boto3 and the AWS CLI 1 still presign with version 2 in us-east-1. Any region is accepted: the fabric has only one.
Source: "Authenticating Requests (AWS Signature Version 4)" in the Amazon S3 API reference.
"""

import base64
import contextlib
import hashlib
import hmac
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from functools import lru_cache
from typing import Final
from urllib.parse import quote

from cloudless.agent.storage.s3 import checksums
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.request import Request, decode, given_twice, http_date_s, wire_bytes

ALGORITHM: Final = "AWS4-HMAC-SHA256"
UNSIGNED: Final = "UNSIGNED-PAYLOAD"
SKEW_S_MAX: Final = 15 * 60
LIFETIME_S_MAX: Final = 7 * 24 * 3600

_EMPTY_SHA256: Final = hashlib.sha256().hexdigest()
_KEY_ID: Final = re.compile(r"[A-Za-z0-9_.=+-]{1,128}")
_CREDENTIAL: Final = re.compile(r"([^/]*)/([0-9]{8}/[!-.0-~]{0,64}/s3/aws4_request)")
_TIMESTAMP: Final = re.compile(r"[0-9]{8}T[0-9]{6}Z")
_SECONDS: Final = re.compile(r"-?[0-9]{1,18}")
_SPACES: Final = re.compile(r"[ \t]+")
_V4_PARAMETERS: Final = tuple(
    f"X-Amz-{name}" for name in ("Algorithm", "Credential", "Date", "Expires", "SignedHeaders", "Signature")
)
_V2_PARAMETERS: Final = ("AWSAccessKeyId", "Expires", "Signature")
_V2_HEADERS: Final = ("content-md5", "content-type")
# Version 2 signs only the parameters that select an operation or a version, or that override a response header.
_V2_SIGNED: Final = re.compile(
    "accelerate|acl|analytics|cors|delete|inventory|lifecycle|location|logging|metrics|notification|object-lock"
    "|partNumber|policy|replication|requestPayment|restore|tagging|torrent|uploadId|uploads|versionId|versioning"
    "|encryption|policyStatus|publicAccessBlock|versions|website|response-.*"
)


@dataclass(slots=True)
class Claim:
    """Holds the signature fields of a request, not yet verified."""

    key_id: str
    signature: str
    presigned: bool
    scope: str = ""  # date/region/s3/aws4_request; empty in version 2
    timestamp: str = ""
    signed_headers: str = ""


class ChunkSignatures:
    """Verifies a streamed body's signatures. Each covers its predecessor, so chunks cannot be dropped or reordered."""

    def __init__(self, key: bytes, claim: Claim) -> None:
        self._key, self._context, self._previous = key, f"{claim.timestamp}\n{claim.scope}", claim.signature

    def verify_chunk(self, *, sha256: str, signature: str) -> None:
        self._verify("PAYLOAD", f"{_EMPTY_SHA256}\n{sha256}", signature)

    def verify_trailer(self, *, sha256: str, signature: str) -> None:
        self._verify("TRAILER", sha256, signature)

    def _verify(self, kind: str, hashes: str, signature: str) -> None:
        """Checks the next signature in the chain and advances the chain, or raises S3Error."""
        expected = _sign(self._key, f"{ALGORITHM}-{kind}\n{self._context}\n{self._previous}\n{hashes}")
        if not _equal(expected, signature):
            raise S3Error("SignatureDoesNotMatch", "a chunk of the body does not match its signature")
        self._previous = expected


def is_signed(request: Request) -> bool:
    """Returns whether the request carries a signature in its headers or URL, without verifying it."""
    return any(_forms(request))


def _forms(request: Request) -> tuple[bool, bool, bool]:
    """Returns whether the request is signed by a header, by a version 4 URL, and by a version 2 URL."""
    return "authorization" in request.headers, "X-Amz-Algorithm" in request.query, "AWSAccessKeyId" in request.query


def read_claim(request: Request, now_ms: int) -> Claim:
    """Reads a request's signature, and checks its form and time, which needs no secret. Raises S3Error."""
    forms = _forms(request)
    if not any(forms):
        raise S3Error("AccessDenied", "the request is not signed; get a key with `cloudlessctl bucket credentials`")
    if sum(forms) > 1:
        raise S3Error("InvalidArgument", "a request may have only one signature")
    return _checked((_header_claim if forms[0] else _query_claim if forms[1] else _v2_claim)(request, now_ms // 1000))


def form_claim(fields: Mapping[str, str]) -> Claim:
    """Reads the signature from a form's `fields`, which are keyed by lower-case name. Raises S3Error."""
    if "awsaccesskeyid" in fields and "signature" in fields:
        return _checked(Claim(fields["awsaccesskeyid"], fields["signature"], True))
    if fields.get("x-amz-algorithm") != ALGORITHM or "x-amz-signature" not in fields:
        raise S3Error("InvalidArgument", f"the form needs x-amz-signature, and x-amz-algorithm with {ALGORITHM}")
    key_id, scope = _credential(fields.get("x-amz-credential", ""), fields.get("x-amz-date", ""), "InvalidArgument")
    return _checked(Claim(key_id, fields["x-amz-signature"], True, scope))


def verify_form(claim: Claim, *, policy: str, secret: str) -> None:
    """Raises unless the claim's signature, of version 4 or 2, is that of the form's policy."""
    expected = _sign(_signing_key(secret, claim.scope), policy) if claim.scope else _sign_v2(secret, policy)
    if not _equal(expected, claim.signature):
        raise _mismatch()


def _checked(claim: Claim) -> Claim:
    """Returns the claim. Raises S3Error if its key id is malformed."""
    if not _KEY_ID.fullmatch(claim.key_id):
        raise S3Error("InvalidAccessKeyId", "the access key does not exist")
    return claim


def verify(request: Request, claim: Claim, secret: str) -> ChunkSignatures | None:
    """Raises S3Error unless the request was signed with `secret`. Then removes the signature from the query, and moves
    a presigned URL's header parameters into the headers. Returns None for version 2."""
    for name, _ in request.repeats:
        if _V2_SIGNED.fullmatch(name):  # no signature covers the order of its values
            raise given_twice(name)
    if not claim.scope:
        _verify_v2(request, claim, secret)
        return None
    key = _signing_key(secret, claim.scope)
    _verify_v4(request, claim, key)
    if claim.presigned:
        _drop_placeholder_checksum(request.query)
        _move_headers(request, _V4_PARAMETERS, ())
    return ChunkSignatures(key, claim)


def _header_claim(request: Request, now_s: int) -> Claim:
    """Parses the Authorization header into an unverified claim, and refuses a skewed clock."""
    algorithm, _, rest = request.headers["authorization"].partition(" ")
    if algorithm != ALGORITHM:
        raise S3Error("InvalidRequest", f"this authorization mechanism is not supported; use {ALGORITHM}")
    fields = dict(field.strip().partition("=")[::2] for field in rest.split(","))
    if fields.keys() != {"Credential", "SignedHeaders", "Signature"}:
        raise S3Error("AuthorizationHeaderMalformed", "it must have Credential, SignedHeaders and Signature")
    if "x-amz-content-sha256" not in request.headers:
        raise S3Error("InvalidRequest", "the header x-amz-content-sha256 is required")
    timestamp = request.headers.get("x-amz-date") or request.headers.get("date", "")
    if not _TIMESTAMP.fullmatch(timestamp) and (date_s := http_date_s(timestamp)) is not None:
        timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(date_s))
    if abs(skew_s := _seconds(timestamp) - now_s) > SKEW_S_MAX:
        raise S3Error("RequestTimeTooSkewed", f"the client's clock differs from the fabric's by {skew_s} s; set it")
    key_id, scope = _credential(fields["Credential"], timestamp, "AuthorizationHeaderMalformed")
    return Claim(key_id, fields["Signature"], False, scope, timestamp, fields["SignedHeaders"])


def _query_claim(request: Request, now_s: int) -> Claim:
    """Parses a version 4 presigned URL into an unverified claim, and refuses one outside its lifetime."""
    malformed = "AuthorizationQueryParametersError"
    algorithm, credential, timestamp, lifetime, names, signature = (request.query.get(n, "") for n in _V4_PARAMETERS)
    if algorithm != ALGORITHM or not (timestamp and names and signature and _SECONDS.fullmatch(lifetime)):
        raise S3Error(malformed, f"a presigned URL needs {', '.join(_V4_PARAMETERS)}, and the algorithm {ALGORITHM}")
    signed_at_s = _seconds(timestamp)
    if signed_at_s > now_s + SKEW_S_MAX:
        raise S3Error("AccessDenied", "the presigned URL is not valid yet")
    _check_expiry(expires_at_s=signed_at_s + int(lifetime), lifetime_s=int(lifetime), now_s=now_s)
    key_id, scope = _credential(credential, timestamp, malformed)
    return Claim(key_id, signature, True, scope, timestamp, names)


def _v2_claim(request: Request, now_s: int) -> Claim:
    """Parses a version 2 presigned URL into an unverified claim, and refuses an expired one."""
    key_id, expires, signature = (request.query.get(name, "") for name in _V2_PARAMETERS)
    if not signature or not _SECONDS.fullmatch(expires):
        raise S3Error("AccessDenied", f"a presigned URL of version 2 needs {', '.join(_V2_PARAMETERS)}")
    _check_expiry(expires_at_s=int(expires), lifetime_s=int(expires) - now_s - SKEW_S_MAX, now_s=now_s)
    return Claim(key_id, signature, True)


def _check_expiry(*, expires_at_s: int, lifetime_s: int, now_s: int) -> None:
    """Raises AccessDenied if the URL has expired, or its lifetime exceeds seven days."""
    if lifetime_s > LIFETIME_S_MAX:
        raise S3Error("AccessDenied", "a presigned URL may be valid for at most 7 days")
    if now_s >= expires_at_s:
        raise S3Error("AccessDenied", "Request has expired")  # clients look for these words


def _seconds(timestamp: str) -> int:
    """Parses an x-amz-date timestamp into Unix seconds. Raises S3Error."""
    with contextlib.suppress(ValueError):
        if _TIMESTAMP.fullmatch(timestamp):
            return int(datetime.fromisoformat(timestamp).timestamp())
    raise S3Error("AccessDenied", "the request needs a valid x-amz-date, such as 20260131T120000Z")


def _credential(text: str, timestamp: str, code: str) -> tuple[str, str]:
    """Splits a credential into key id and scope. Raises the S3 error `code` if it or its date is wrong."""
    match = _CREDENTIAL.fullmatch(text)
    if not match or match[2][:8] != timestamp[:8]:
        raise S3Error(code, "the credential must be KEY/DATE/REGION/s3/aws4_request, with the date of the request")
    return match[1], match[2]


def _verify_v4(request: Request, claim: Claim, key: bytes) -> None:
    headers, names = request.headers, claim.signed_headers.split(";")
    signed = set(names)
    if len(signed) < len(names):
        raise S3Error("AuthorizationHeaderMalformed", "a header is listed twice in SignedHeaders")
    # Otherwise the holder of a presigned PUT could add x-amz-copy-source, for example.
    for name in ("host", *(name for name in headers if name.startswith("x-amz-") and name != "x-amz-content-sha256")):
        if name not in signed:
            raise S3Error("AccessDenied", f"the header {name} must be signed")
    parameters = sorted(
        (quote(name, safe=""), quote(value, safe=""))
        for name, value in (*request.query.items(), *request.repeats)
        if name != "X-Amz-Signature"
    )
    rest = "\n".join(
        (
            "&".join(map("=".join, parameters)),
            "".join([f"{name}:{_SPACES.sub(' ', headers.get(name, ''))}\n" for name in names]),
            claim.signed_headers,
            request.query.get("X-Amz-Content-Sha256", UNSIGNED) if claim.presigned else headers["x-amz-content-sha256"],
        )
    )

    def signs(path: str) -> bool:
        """Returns whether the signature matches the request with this spelling of its path."""
        digest = hashlib.sha256(wire_bytes(f"{request.method}\n{path}\n{rest}")).hexdigest()
        return _equal(_sign(key, f"{ALGORITHM}\n{claim.timestamp}\n{claim.scope}\n{digest}"), claim.signature)

    # Most clients send the path as they signed it. Others, and browsers, escape it differently on the wire.
    if not signs(request.raw_path) and not signs(quote(decode(request.raw_path))):
        raise _mismatch()


def _verify_v2(request: Request, claim: Claim, secret: str) -> None:
    """Moves headers given in the query into the request, and raises unless its signature matches."""
    expires = request.query["Expires"]
    _move_headers(request, _V2_PARAMETERS, _V2_HEADERS)
    headers = request.headers
    lines = [request.method, *(headers.get(name, "") for name in _V2_HEADERS), expires]
    lines += [f"{name}:{headers[name]}" for name in sorted(headers) if name.startswith("x-amz-")]
    signed = sorted(item for item in request.query.items() if _V2_SIGNED.fullmatch(item[0]))
    query = "&".join(f"{name}={value}" if value else name for name, value in signed)
    path = f"/{request.bucket}/{quote(request.key)}" if request.bucket else "/"
    sent = f"/{request.bucket}{request.raw_path}" if request.virtual_hosted else request.raw_path
    for resource in (sent, path):
        text = "\n".join([*lines, f"{resource}?{query}" if query else resource])
        if _equal(_sign_v2(secret, text), claim.signature):
            return
    raise _mismatch()


def _drop_placeholder_checksum(query: dict[str, str]) -> None:
    """Removes the checksum of an empty body from a presigned query. The JavaScript SDK presigns an upload without its
    body, and so signs the checksum of an empty one."""
    algorithm = query.get("x-amz-sdk-checksum-algorithm", "")
    if algorithm in checksums.ALGORITHMS and (empty := checksums.Digests(algorithm).checksum):
        name = checksums.HEADER_PREFIX + algorithm.lower()
        if query.get(name) == empty.value:
            del query[name]


def _move_headers(request: Request, own: tuple[str, ...], plain_headers: tuple[str, ...]) -> None:
    """Removes the `own` signature parameters from the query, and moves its header parameters into the headers."""
    for name in list(request.query):
        if name in own:
            del request.query[name]
        elif (header := name.lower()).startswith("x-amz-") or header in plain_headers:
            value = request.query.pop(name)
            if request.headers.setdefault(header, value) != value:
                raise S3Error("SignatureDoesNotMatch", f"the header {header} differs from the one in the presigned URL")


def _mismatch() -> S3Error:
    return S3Error("SignatureDoesNotMatch", "the signature does not match the request; check the secret access key")


@lru_cache(maxsize=1024)
def _signing_key(secret: str, scope: str) -> bytes:
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key


def _sign(key: bytes, text: str) -> str:
    return hmac.digest(key, text.encode(), "sha256").hex()


def _sign_v2(secret: str, text: str) -> str:
    return base64.b64encode(hmac.digest(secret.encode(), wire_bytes(text), "sha1")).decode()


def _equal(expected: str, given: str) -> bool:
    return given.isascii() and hmac.compare_digest(expected, given)
