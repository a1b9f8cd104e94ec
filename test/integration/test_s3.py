"""The S3 API of a real fabric, used by boto3, the AWS CLI, rclone and restic over HTTP and HTTPS."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.client
import itertools
import os
import random
import re
import shutil
import subprocess
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from cloudless.testing.missing import missing
from cloudless.testing.soak import variations
from cloudless.testing.storage.storage_fabric import storage_fabric

pytestmark = pytest.mark.xdist_group("s3")

MIB = 1 << 20
KEYS = ["a b", "a+b", "100%", "%41", "größe/日本語", "x//y", "x/../y", "/lead", "dir/", "?&=#<>\"'", "line\nfeed"]
FILES = ["a b.txt", "a+b", "100%", "%41", "größe/日本語"]
DATA = random.Random(1).randbytes(11 * MIB + 7)
BOTH = pytest.mark.parametrize("https", variations([True, False]), ids=["https", "http"])
_numbers = itertools.count()


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    with storage_fabric(tmp_path_factory.mktemp("s3"), tag="s3a", holders=1) as running:
        yield running


@pytest.fixture(scope="module")
def s3(fabric):
    return fabric.client()


@pytest.fixture
def bucket(s3):
    s3.create_bucket(Bucket=(name := f"bucket-{next(_numbers)}"))
    return name


def code(call, **arguments) -> str:
    with pytest.raises(ClientError) as raised:
        call(**arguments)
    return raised.value.response["Error"]["Code"]


def content(s3, bucket: str, key: str, **arguments) -> bytes:
    return s3.get_object(Bucket=bucket, Key=key, **arguments)["Body"].read()


def fetch(method: str, url: str, body: bytes | None = None, headers: dict[str, str] | None = None):
    """Plain HTTP to the loopback address, whatever the URL's host name."""
    parts = urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", parts.port, timeout=120)) as connection:
        connection.request(method, f"{parts.path}?{parts.query}", body, {"Host": parts.netloc, **(headers or {})})
        response = connection.getresponse()
        return response.status, response.headers, response.read()


def crc32(data: bytes) -> str:
    return base64.b64encode(zlib.crc32(data).to_bytes(4)).decode()


@BOTH
def test_boto3_stores_lists_and_deletes_any_key(fabric, bucket, https):
    s3 = fabric.client(https=https)
    for key in KEYS:
        answer = s3.put_object(Bucket=bucket, Key=key, Body=key.encode(), Metadata={"a": "b"}, ContentType="text/x")
        assert answer["ETag"] == f'"{hashlib.md5(key.encode()).hexdigest()}"'
        s3.copy_object(Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": key})
        copied = s3.get_object(Bucket=bucket, Key="copy")
        assert (copied["Body"].read(), copied["Metadata"], copied["ContentType"]) == (
            key.encode(),
            {"a": "b"},
            "text/x",
        )
    s3.delete_object(Bucket=bucket, Key="copy")
    for listing, entries in (("objects", "Contents"), ("objects_v2", "Contents"), ("object_versions", "Versions")):
        pages = s3.get_paginator(f"list_{listing}").paginate(Bucket=bucket, PaginationConfig={"PageSize": 3})
        assert [entry["Key"] for page in pages for entry in page[entries]] == sorted(KEYS, key=str.encode)
    page = s3.list_objects_v2(Bucket=bucket, Prefix="x/", Delimiter="/")
    assert page["CommonPrefixes"] == [{"Prefix": "x/../"}, {"Prefix": "x//"}]
    assert code(s3.delete_bucket, Bucket=bucket) == "BucketNotEmpty"
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in KEYS]})
    s3.delete_bucket(Bucket=bucket)
    assert code(s3.list_objects_v2, Bucket=bucket) == "NoSuchBucket"


@BOTH
def test_boto3_transfers_and_copies_a_large_file(fabric, bucket, tmp_path, https):
    s3 = fabric.client(https=https)
    (tmp_path / "up").write_bytes(DATA)
    s3.upload_file(str(tmp_path / "up"), bucket, "large")
    s3.create_bucket(Bucket=f"{bucket}-other")
    for target in (bucket, f"{bucket}-other"):
        s3.copy({"Bucket": bucket, "Key": "large"}, target, "in-parts")
        s3.download_file(target, "in-parts", str(tmp_path / "down"))
        assert (tmp_path / "down").read_bytes() == DATA
        whole = s3.copy_object(Bucket=target, Key="whole", CopySource=f"{bucket}/large")["CopyObjectResult"]
        assert whole["ETag"] == f'"{hashlib.md5(DATA).hexdigest()}"'
        assert content(s3, target, "whole") == DATA
    for text, expected in ((f"{MIB - 1}-{2 * MIB}", DATA[MIB - 1 : 2 * MIB + 1]), ("-9", DATA[-9:])):
        assert content(s3, bucket, "large", Range=f"bytes={text}") == expected
    assert content(s3, bucket, "large", PartNumber=2) == DATA[8 * MIB :]
    assert code(s3.get_object, Bucket=bucket, Key="large", Range=f"bytes={len(DATA)}-") == "InvalidRange"


@pytest.mark.parametrize("kind", ["FULL_OBJECT", "COMPOSITE"])
def test_multipart_checksums(s3, bucket, kind):
    pieces, named = [DATA[: 5 * MIB], DATA[3:10]], {"Bucket": bucket, "Key": "k"}
    s3.put_object(Bucket=bucket, Key="source", Body=DATA[:20])
    upload_id = s3.create_multipart_upload(**named, ChecksumAlgorithm="CRC32", ChecksumType=kind)["UploadId"]
    upload = {**named, "UploadId": upload_id}
    s3.upload_part(**upload, PartNumber=1, Body=pieces[0])
    s3.upload_part_copy(**upload, PartNumber=2, CopySource=f"{bucket}/source", CopySourceRange="bytes=3-9")
    assert [each["UploadId"] for each in s3.list_multipart_uploads(Bucket=bucket)["Uploads"]] == [upload_id]
    parts = [{n: part[n] for n in ("PartNumber", "ETag", "ChecksumCRC32")} for part in s3.list_parts(**upload)["Parts"]]
    assert [part["ChecksumCRC32"] for part in parts] == [crc32(piece) for piece in pieces]
    composite = crc32(b"".join(zlib.crc32(piece).to_bytes(4) for piece in pieces)) + "-2"
    expected = composite if kind == "COMPOSITE" else crc32(b"".join(pieces))
    complete = s3.complete_multipart_upload
    assert code(complete, **upload, MultipartUpload={"Parts": parts}, ChecksumCRC32="AAAAAA==") == "BadDigest"
    assert code(complete, **upload, MultipartUpload={"Parts": parts[::-1]}) == "InvalidPartOrder"
    for _ in range(2):
        assert complete(**upload, MultipartUpload={"Parts": parts}, ChecksumCRC32=expected)["ChecksumCRC32"] == expected
    described = s3.get_object_attributes(**named, ObjectAttributes=["Checksum", "ObjectParts"])
    assert described["Checksum"] == {"ChecksumCRC32": expected, "ChecksumType": kind}
    assert [part["Size"] for part in described["ObjectParts"]["Parts"]] == [5 * MIB, 7]
    assert content(s3, bucket, "k") == b"".join(pieces)
    upload["UploadId"] = s3.create_multipart_upload(**named)["UploadId"]
    s3.abort_multipart_upload(**upload)
    assert code(s3.upload_part, **upload, PartNumber=1, Body=b"x") == "NoSuchUpload"


def test_conditions(s3, bucket):
    named = {"Bucket": bucket, "Key": "k"}

    def create(body: bytes) -> bytes | None:
        try:
            s3.put_object(**named, Body=body, IfNoneMatch="*")
        except ClientError:
            return None
        return body

    with ThreadPoolExecutor(4) as pool:
        winners = list(filter(None, pool.map(create, [b"0", b"1", b"2", b"3"])))
    assert winners == [content(s3, bucket, "k")]
    head = s3.head_object(**named)
    assert code(s3.get_object, **named, IfNoneMatch=head["ETag"]) == "304"
    assert code(s3.get_object, **named, IfModifiedSince=head["LastModified"]) == "304"
    for call in (s3.get_object, s3.put_object, s3.delete_object):
        assert code(call, **named, IfMatch='"other"') == "PreconditionFailed"
    source = {"CopySource": f"{bucket}/k", "CopySourceIfNoneMatch": head["ETag"]}
    assert code(s3.copy_object, Bucket=bucket, Key="copy", **source) == "PreconditionFailed"
    s3.delete_object(**named, IfMatch=head["ETag"])
    assert code(s3.get_object, **named) == "NoSuchKey"


def test_versions_and_tags(s3, bucket):
    named = {"Bucket": bucket, "Key": "k"}
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    first = s3.put_object(**named, Body=b"1", Tagging="a=b%20c")["VersionId"]
    second = s3.put_object(**named, Body=b"2")["VersionId"]
    s3.put_object_tagging(**named, Tagging={"TagSet": [{"Key": "x", "Value": "y"}]})
    marker = s3.delete_object(**named)["VersionId"]
    assert code(s3.get_object, **named) == "NoSuchKey"
    assert content(s3, bucket, "k", VersionId=first) == b"1"
    assert s3.get_object_tagging(**named, VersionId=first)["TagSet"] == [{"Key": "a", "Value": "b c"}]
    listing = s3.list_object_versions(Bucket=bucket)
    assert [each["VersionId"] for each in listing["DeleteMarkers"] + listing["Versions"]] == [marker, second, first]
    s3.delete_object(**named, VersionId=marker)
    assert s3.get_object_tagging(**named)["TagSet"] == [{"Key": "x", "Value": "y"}]


def test_bucket_configuration(s3, bucket):
    tags = [{"Key": "a", "Value": "b"}]
    rule = {"ID": "r", "Status": "Enabled", "Filter": {"And": {"Prefix": "p", "Tags": tags}}, "Expiration": {"Days": 2}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags})
    assert 'rule-id="r"' in s3.put_object(Bucket=bucket, Key="p1", Tagging="a=b")["Expiration"]
    assert "Expiration" not in s3.put_object(Bucket=bucket, Key="p2")
    moving = {"Rules": [rule | {"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}]}
    assert code(s3.put_bucket_lifecycle_configuration, Bucket=bucket, LifecycleConfiguration=moving) == "NotImplemented"
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == [rule]
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags
    s3.delete_bucket_lifecycle(Bucket=bucket)
    assert code(s3.get_bucket_lifecycle_configuration, Bucket=bucket) == "NoSuchLifecycleConfiguration"
    acl = s3.get_bucket_acl(Bucket=bucket)
    s3.put_bucket_acl(Bucket=bucket, AccessControlPolicy={"Owner": acl["Owner"], "Grants": acl["Grants"]})
    other = [{"Grantee": {"Type": "CanonicalUser", "ID": "other"}, "Permission": "READ"}]
    assert code(s3.put_bucket_acl, Bucket=bucket, AccessControlPolicy={"Grants": other}) == "NotImplemented"


@pytest.mark.parametrize("version", ["s3", "s3v4"])
def test_a_browser_uses_presigned_urls(fabric, s3, bucket, version):
    sign, named = fabric.client(signature_version=version).generate_presigned_url, {"Bucket": bucket, "Key": "a+ ü//b"}
    rule = {"AllowedOrigins": ["https://*.example"], "AllowedMethods": ["PUT"], "AllowedHeaders": ["content-*"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [rule]
    url, origin = sign("put_object", named | {"ContentType": "text/x"}), {"Origin": "https://app.example"}
    asking = {"Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "Content-Type"}
    assert fetch("OPTIONS", url, None, origin | asking)[0] == 200
    assert fetch("OPTIONS", url, None, {"Origin": "https://example.other"} | asking)[0] == 403
    assert fetch("PUT", url, b"data", {"Content-Type": "text/html"})[0] == 403
    status, headers, _ = fetch("PUT", url, b"data", origin | {"Content-Type": "text/x"})
    assert (status, headers["Access-Control-Allow-Origin"]) == (200, "https://app.example")
    url = sign("get_object", named | {"ResponseContentDisposition": "attachment; filename=a b"})
    _, headers, body = fetch("GET", url)
    assert (body, headers["Content-Disposition"]) == (b"data", "attachment; filename=a b")
    assert fetch("GET", url.partition("?")[0])[0] == 403
    assert fetch("GET", sign("list_objects", {"Bucket": bucket}))[0] == 200


def test_a_bucket_in_the_host_name(fabric, s3, bucket):
    url = f"http://{bucket}.localhost:{urlsplit(fabric.http_url).port}/dir/k"
    request = AWSRequest("PUT", url, data=b"data")
    S3SigV4Auth(Credentials(fabric.key.id, fabric.key.secret), "s3", "eu-west-1").add_auth(request)
    assert fetch("PUT", url, b"data", dict(request.headers))[0] == 200
    assert content(s3, bucket, "dir/k") == b"data"


def test_a_key_reaches_only_its_bucket(fabric, s3, bucket):
    s3.create_bucket(Bucket=(other := f"{bucket}-other"))
    s3.put_object(Bucket=other, Key="k", Body=b"private")
    limited = fabric.client(key=fabric.issue_key(bucket))
    assert [each["Name"] for each in limited.list_buckets()["Buckets"]] == [bucket]
    assert code(limited.get_object, Bucket=other, Key="k") == "AccessDenied"
    assert code(limited.copy_object, Bucket=bucket, Key="k", CopySource=f"{other}/k") == "AccessDenied"


class Program:
    """A client of Debian, or of the directory in S3_CLIENTS, with a key for one bucket and no other configuration."""

    def __init__(self, name: str, fabric, bucket: str, https: bool, home: Path) -> None:
        self.path = shutil.which(name, path=os.environ.get("S3_CLIENTS", "/usr/bin"))
        if self.path is None:
            missing(f"{name} is not installed; run scripts/setup --dev --system")
        self.environment = fabric.environment(https=https, key=fabric.issue_key(bucket))
        self.environment |= {"HOME": str(home), "PATH": os.defpath, "LANG": "C.UTF-8"}
        self.endpoint, self.ca = self.environment["AWS_ENDPOINT_URL"], self.environment["AWS_CA_BUNDLE"]

    def __call__(self, *arguments: object) -> bytes:
        command = [self.path, *map(str, arguments)]
        done = subprocess.run(command, env=self.environment, capture_output=True, timeout=240, check=False)
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout


@pytest.fixture
def tree(tmp_path):
    for name, data in [*((name, name.encode()) for name in FILES), ("empty", b""), ("large", DATA)]:
        (tmp_path / "up" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "up" / name).write_bytes(data)
    return tmp_path / "up"


def files(root: Path) -> dict[str, str]:
    found = (path for path in root.rglob("*") if path.is_file())
    return {str(path.relative_to(root)): hashlib.sha256(path.read_bytes()).hexdigest() for path in found}


@pytest.mark.parametrize("https", variations([True, False]), ids=["https", "http"])
def test_aws_cli(fabric, s3, bucket, tree, tmp_path, https):
    aws = Program("aws", fabric, bucket, https, tmp_path)
    endpoint = ("--endpoint-url", aws.endpoint)  # Debian's is older than AWS_ENDPOINT_URL
    aws(*endpoint, "s3", "sync", tree, f"s3://{bucket}/a//b")
    assert content(s3, bucket, "a//b/a+b") == b"a+b"
    aws(*endpoint, "s3", "mv", "--recursive", f"s3://{bucket}/a//b", tmp_path / "down")
    assert files(tmp_path / "down") == files(tree)
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0


@BOTH
def test_rclone(fabric, s3, bucket, tree, tmp_path, https):
    rclone = Program("rclone", fabric, bucket, https, tmp_path)
    del rclone.environment["AWS_CA_BUNDLE"]  # rclone 1.60 refuses to start with it
    remote = {"TYPE": "s3", "PROVIDER": "Other", "ENV_AUTH": "true", "ENDPOINT": rclone.endpoint}
    rclone.environment |= {f"RCLONE_CONFIG_FABRIC_{name}": value for name, value in remote.items()}
    rclone.environment |= {"RCLONE_CA_CERT": rclone.ca, "RCLONE_S3_UPLOAD_CUTOFF": "5M", "RCLONE_RETRIES": "1"}
    rclone("sync", tree, f"fabric:{bucket}/first")
    rclone("move", f"fabric:{bucket}/first", f"fabric:{bucket}/second")
    rclone("copy", "--checksum", f"fabric:{bucket}/second", tmp_path / "down")
    assert files(tmp_path / "down") == files(tree)
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == len(files(tree))


@BOTH
def test_restic(fabric, bucket, tree, tmp_path, https):
    restic = Program("restic", fabric, bucket, https, tmp_path)
    restic.environment |= {"RESTIC_REPOSITORY": f"s3:{restic.endpoint}/{bucket}/repository", "RESTIC_PASSWORD": "test"}
    options = ("--cacert", restic.ca, "--no-cache")
    restic(*options, "init")
    restic(*options, "backup", tree)
    restic(*options, "restore", "latest", "--verify", "--target", tmp_path / "down")
    assert files(tmp_path / "down" / tree.relative_to("/")) == files(tree)


def test_a_full_namespace_refuses_every_way_to_store_and_allows_deletion(fabric, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=DATA[:MIB])
    upload = {"Bucket": bucket, "Key": "c"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    quota = (
        "{apiVersion: cloudless.dev/v1, kind: Quota, metadata: {name: q}, spec: {hard: {bucket-storage: 0, runs: 0}}}"
    )
    fabric.local.ctl("apply", "-f", "-", stdin=quota)
    try:
        source = {"CopySource": f"{bucket}/a"}
        assert code(s3.put_object, Bucket=bucket, Key="b", Body=DATA[:MIB]) == "QuotaExceeded"
        assert code(s3.copy_object, Bucket=bucket, Key="b", **source) == "QuotaExceeded"
        assert code(s3.upload_part, **upload, PartNumber=1, Body=b"x") == "QuotaExceeded"
        assert code(s3.upload_part_copy, **upload, PartNumber=1, **source) == "QuotaExceeded"
        assert re.search(r"bucket-storage [1-9]\w*/0, runs 0/0", fabric.local.ctl("get", "quotas").stdout)
        s3.delete_object(Bucket=bucket, Key="a")
    finally:
        fabric.local.ctl("delete", "quota", "q")
