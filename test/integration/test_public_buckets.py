"""Public reading, form uploads and buckets behind an ingress, with boto3, HAProxy and Chromium.

n1 is the gateway. n2 is the ingress node, and no gateway.
"""

from __future__ import annotations

import contextlib
import html
import http.client
import itertools
import json
import random
from types import SimpleNamespace
from urllib.parse import urlsplit

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from urllib3 import encode_multipart_formdata

from cloudless.agent.storage import ingress_link, listeners
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.browser.console_browser import chromium
from cloudless.testing.network.ingress_node import require_haproxy
from cloudless.testing.storage.storage_fabric import storage_fabric

pytestmark = [pytest.mark.xdist_group("public-buckets"), pytest.mark.timeout(600)]

DATA = random.Random(1).randbytes((3 << 20) + 7)
RULES = [
    {"bucket": {"name": "docs", "mode": "site"}},
    {"path": "/uploads", "bucket": {"name": "uploads"}},
    {"host": "s3.test", "bucket": {"name": "uploads"}},
    {"host": "uploads.s3.test", "bucket": {"name": "uploads"}},
    {"host": "app.test", "path": "/app", "stripPrefix": "/app", "bucket": {"name": "app", "mode": "site"}},
]
_numbers = itertools.count()


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    with storage_fabric(tmp_path_factory.mktemp("public"), tag="pub", holders=2) as running:
        yield running


@pytest.fixture(scope="module")
def s3(fabric):
    return fabric.client(signature_version="s3v4")


@pytest.fixture
def bucket(fabric):
    fabric.local.ctl("bucket", "create", name := f"bucket-{next(_numbers)}", "--public-access", "policy")
    return name


@pytest.fixture(scope="module")
def edge(fabric):
    """The URL of the ingress."""
    require_haproxy()
    apply(fabric, "Bucket", "docs", publicAccess="site")
    apply(fabric, "Bucket", "app", publicAccess="policy", website={"singlePage": True})
    apply(fabric, "Bucket", "uploads", publicAccess="read", cors=[{"origins": ["*"], "methods": ["GET", "PUT"]}])
    fabric.local.ctl("label", "node", "n2", f"{INGRESS_LABEL}=true")
    apply(fabric, "Ingress", "web", rules=RULES, tls=[{"issuer": "none"}])
    apply(fabric, "Ingress", "staff", rules=[{**RULES[0], "path": "/staff"}], allowFrom=["192.0.2.0/24"])
    fabric.local.wait_for(lambda: status(fabric, "staff")["ready"], what="the ingress", timeout_s=120)
    return f"http://{status(fabric, 'web')['addresses'][0]}"


def apply(fabric, kind, name, **spec):
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    fabric.local.ctl("apply", "-f", "-", stdin=json.dumps(manifest))


def status(fabric, name):
    return json.loads(fabric.local.ctl("get", "ingress", name, "-o", "json").stdout)["items"][0]["status"]


def client_at(fabric, url, style="path"):
    config = Config(signature_version="s3v4", proxies={}, read_timeout=120, s3={"addressing_style": style})
    return boto3.Session(fabric.key.id, fabric.key.secret).client("s3", "us-east-1", endpoint_url=url, config=config)


def fetch(url, method="GET", body=None, **headers):
    """Goes to the loopback address, whatever the URL's host name."""
    parts = urlsplit(url)
    headers = {"Host": parts.netloc} | {name.replace("_", "-"): value for name, value in headers.items()}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", parts.port, timeout=120)) as connection:
        connection.request(method, url.partition(parts.netloc)[2], body, headers)
        response = connection.getresponse()
        return SimpleNamespace(status=response.status, headers=response.headers, body=response.read())


def code(call, **arguments):
    with pytest.raises(ClientError) as raised:
        call(**arguments)
    return raised.value.response["Error"]["Code"]


def readable(resource):
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{resource}"}
    return json.dumps({"Statement": [statement]})


def submit(form, data, changes=None):
    body, kind = encode_multipart_formdata({**form["fields"], **(changes or {}), "file": ("é 1.png", data), "go": "Go"})
    return fetch(form["url"], "POST", body, Content_Type=kind, x_amz_acl="public-read")


def test_nothing_is_public_unless_the_bucket_allows_it(fabric, s3):
    s3.create_bucket(Bucket="closed")
    s3.create_bucket(Bucket="closed", ACL="public-read")
    s3.delete_public_access_block(Bucket="closed")
    s3.put_object(Bucket="closed", Key="k")
    for call in (s3.put_object, s3.put_object_acl, s3.create_multipart_upload):
        assert code(call, Bucket="closed", Key="k", ACL="public-read") == "AccessDenied"
    assert code(s3.put_bucket_acl, Bucket="closed", ACL="public-read") == "AccessDenied"
    assert code(s3.put_bucket_policy, Bucket="closed", Policy=readable("closed/*")) == "AccessDenied"
    assert (
        code(s3.put_public_access_block, Bucket="closed", PublicAccessBlockConfiguration={"BlockPublicAcls": False})
        == "AccessDenied"
    )
    assert code(s3.get_bucket_policy, Bucket="closed") == "NoSuchBucketPolicy"
    assert {fetch(fabric.http_url + path).status for path in ("/", "/closed", "/closed/k", "/closed/none")} == {403}


def test_a_policy_opens_only_its_keys_until_the_bucket_blocks_it(fabric, s3, bucket):
    url = f"{fabric.http_url}/{bucket}"
    for key in ("open/k", "k"):
        s3.put_object(Bucket=bucket, Key=key, Body=DATA, ContentType="text/html")
    s3.put_bucket_policy(Bucket=bucket, Policy=readable(f"{bucket}/open/*"))
    apply(fabric, "Bucket", bucket, publicAccess="policy", quota="1Gi")
    answer = fetch(f"{url}/open/k?v=1&v=2&123")
    assert answer.body == DATA
    assert answer.headers["Content-Security-Policy"].startswith("sandbox")
    assert fetch(f"{url}/open/../k").status == 404
    assert fetch(f"{url}/open/k?response-content-type=a/b").status == 400
    private = ("/k", "/none", "?prefix=open/", "?policy", "/open/k?tagging", "/open/k?acl", "/open/k?versionId=null")
    assert {fetch(url + path).status for path in private} == {403}
    assert {fetch(f"{url}/open/k", method).status for method in ("PUT", "DELETE")} == {403}
    apply(fabric, "Bucket", bucket, publicAccess="blocked")
    assert fetch(f"{url}/open/k").status == 403


def test_an_acl_belongs_to_one_object(fabric, s3, bucket):
    url, at = f"{fabric.http_url}/{bucket}", {"Bucket": bucket, "Key": "k"}
    upload = at | {"UploadId": s3.create_multipart_upload(**at, ACL="public-read")["UploadId"]}
    resent = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=body)["ETag"]} for body in "ab"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": resent})
    s3.put_object_tagging(**at, Tagging={"TagSet": (tags := [{"Key": "a", "Value": "b"}])})
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=at)
    assert (fetch(f"{url}/k").body, fetch(f"{url}/copy").status, fetch(url).status) == (b"b", 403, 403)
    s3.put_bucket_acl(Bucket=bucket, AccessControlPolicy={"Grants": s3.get_object_acl(**at)["Grants"]})
    s3.put_object_acl(**at, ACL="private")
    assert [fetch(url + path).status for path in ("", "/k", "/none", "?versions")] == [200, 403, 404, 403]
    assert s3.get_object_tagging(**at)["TagSet"] == tags


def test_requests_for_what_the_store_does_anyway(s3, bucket):
    assert s3.put_object(Bucket=bucket, Key="k", ServerSideEncryption="AES256")["ServerSideEncryption"] == "AES256"
    rules = s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration=rules)
    assert code(s3.get_object_lock_configuration, Bucket=bucket) == "ObjectLockConfigurationNotFoundError"


@pytest.mark.parametrize("version", ["s3", "s3v4"])
def test_a_form_stores_only_what_its_policy_allows(fabric, s3, bucket, version):
    conditions = [["content-length-range", 2, len(DATA)], ["starts-with", "$Content-Type", "image/"]]
    arguments = (bucket, "in/${filename}", {"Content-Type": "image/png"}, conditions)
    sign = fabric.client(signature_version=version).generate_presigned_post
    form, reader = sign(*arguments), fabric.client(key=fabric.issue_key(bucket, read_only=True))
    other = sign(bucket, "in/${filename}", None, conditions[1:])["fields"]["policy"]
    for change in ({"key": "out"}, {"acl": "public-read"}, {"Content-Type": "image/png,text/html"}, {"policy": other}):
        assert submit(form, b"abc", change).status == 403, change
    assert b"expired" in submit(sign(*arguments, ExpiresIn=-3600), b"abc").body
    assert b"read-only" in submit(reader.generate_presigned_post(*arguments), b"abc").body
    assert b"EntityTooSmall" in submit(form, b"a").body
    assert b"EntityTooLarge" in submit(form, DATA + b"a").body
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0
    assert fetch(submit(form, DATA).headers["Location"]).status == 403  # the unsigned x-amz-acl had no effect
    stored = s3.get_object(Bucket=bucket, Key="in/é 1.png")
    assert (stored["ContentType"], stored["Body"].read()) == ("image/png", DATA)


def test_a_site_has_index_and_error_pages(fabric, s3, edge):
    assert fetch(f"{edge}/none").body == b"404 Not Found\n"
    for key in ("index.html", "a b/index.html", "404.html", "lost.html", "main.css"):
        s3.put_object(Bucket="docs", Key=key, Body=key)
    assert fetch(f"{edge}/?acl&list-type=2&x=%ff", Authorization="Basic YTpi").body == b"index.html"
    assert fetch(f"{edge}/a%20b?x=1").headers["Location"] == "./a%20b/?x=1"
    assert fetch(f"{edge}/a%20b/", Range="bytes=0-2").body == b"a b"
    headers = fetch(f"{edge}/main.css", "HEAD").headers
    assert headers["Content-Type"] == "text/css"
    assert fetch(f"{edge}/main.css", If_None_Match=headers["ETag"]).status == 304
    missing = fetch(f"{edge}/none", If_None_Match="*", Range="bytes=0-1")
    assert (missing.status, missing.body) == (404, b"404.html")
    assert fetch(f"{edge}/main.css", "DELETE").status == 405
    pages = {"IndexDocument": {"Suffix": "index.html"}, "ErrorDocument": {"Key": "lost.html"}}
    s3.put_bucket_website(Bucket="docs", WebsiteConfiguration=pages)
    assert pages.items() <= s3.get_bucket_website(Bucket="docs").items()
    fabric.local.wait_for(lambda: fetch(f"{edge}/none").body == b"lost.html", what="the new page", timeout_s=120)


def test_a_single_page_site_hides_private_objects(s3, edge):
    s3.put_object(Bucket="app", Key="index.html", Body="app", ACL="public-read")
    s3.put_object(Bucket="app", Key="private", Body="private")
    for path in ("/app/", "/app/users/1", "/app/private"):
        answer = fetch(edge + path, Host="app.test")
        assert (answer.status, answer.body) == (200, b"app")


def test_a_protected_site_has_no_other_entrance(fabric, s3, edge):
    s3.put_object(Bucket="docs", Key="staff/pay", Body="figures")
    for path in ("/staff/pay", "/%73taff/pay", "/staff%2Fpay", "//staff/pay", "/x/../staff/pay"):
        assert fetch(edge + path).status in (400, 403, 404), path
    forged = {ingress_link.HEADER: f"{'0' * 64} site default docs - http 127.0.0.1"}
    for node in ("n1", "n2"):
        url = f"http://127.0.0.1:{fabric.port(node, listeners.LOOPBACK)}"
        assert (fetch(f"{url}/docs/staff/pay").status, fetch(f"{url}/staff/pay", **forged).status) == (403, 403)


def test_an_endpoint_serves_only_its_bucket(fabric, edge, bucket):
    s3 = client_at(fabric, edge)
    for key in ("a b+%41", "größe/?&", "a//b", "a/../b"):
        for style in ("path", "virtual"):
            named = client_at(fabric, edge.replace("127.0.0.1", "s3.test"), style)
            at = {"Bucket": "uploads", "Key": key}
            assert fetch(named.generate_presigned_url("put_object", at), "PUT", style).status == 200
            assert fetch(named.generate_presigned_url("get_object", at)).body == style.encode()
        assert s3.list_objects_v2(Bucket="uploads", Prefix=key)["KeyCount"] == 1
    assert code(s3.copy_object, Bucket="uploads", Key="k", CopySource=f"{bucket}/k") == "AccessDenied"
    assert b"serves only" in fetch(f"{edge}/{bucket}/k", Host="s3.test").body
    direct = client_at(fabric, f"http://127.0.0.1:{fabric.port('n2', listeners.LOOPBACK)}")
    assert code(direct.list_objects_v2, Bucket=bucket) == code(direct.create_bucket, Bucket="new") == "AccessDenied"


def test_the_status_names_missing_and_blocked_buckets(fabric, edge):
    fabric.local.ctl("bucket", "create", "shut")
    rules = [{"host": f"{name}.test", "bucket": {"name": name, "mode": "site"}} for name in ("shut", "gone")]
    apply(fabric, "Ingress", "wrong", rules=rules, tls=[{"issuer": "none"}])
    assert {each["reason"] for each in status(fabric, "wrong")["problems"]} >= {"BucketMissing", "BucketNotPublic"}


@pytest.mark.soak
def test_a_browser_uploads_by_a_form_and_across_origins(fabric, s3, edge):
    done = {"success_action_redirect": f"{edge}/done.html"}
    form = client_at(fabric, edge).generate_presigned_post("uploads", "web/${filename}", done, [dict(done)])
    inputs = "".join(f'<input type=hidden name="{n}" value="{html.escape(v)}">' for n, v in form["fields"].items())
    text = f'<meta charset=utf-8><form action="{form["url"]}" method=post enctype=multipart/form-data>{inputs}'
    s3.put_object(Bucket="docs", Key="form/index.html", Body=f"{text}<input type=file name=file><button name=go>Go")
    s3.put_object(Bucket="docs", Key="done.html", Body="Done")
    put = s3.generate_presigned_url("put_object", {"Bucket": "uploads", "Key": "script"})
    with chromium() as browser:
        page = browser.new_page()
        page.set_default_timeout(120_000)
        page.goto(f"{edge}/form")
        page.set_input_files("[name=file]", {"name": "größe 1.png", "mimeType": "image/png", "buffer": DATA})
        page.click("button")
        page.wait_for_url(lambda url: "/done.html?bucket=uploads&key=web" in url)
        assert page.evaluate("async url => (await fetch(url, {method: 'PUT', body: 'text'})).status", put) == 200
        assert page.evaluate("async url => (await fetch(url)).text()", put.partition("?")[0]) == "text"
    stored = fetch(f"{edge}/uploads/web/gr%C3%B6%C3%9Fe%201.png")
    assert stored.body == DATA
    assert "Origin" in stored.headers["Vary"]
