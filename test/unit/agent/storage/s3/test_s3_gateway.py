"""The gateway on a socket, over one bucket in memory: what it commits, what it asks coordinators, and its limits.
test/integration/test_s3.py has the operations, on a real fabric."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import http.client
import random
import threading
import time
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.session import Session

from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.writer import BlobWriter
from cloudless.agent.storage.s3 import access, connections, documents, routes, slots
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.gateway import S3Gateway
from cloudless.agent.storage.s3.operations import copy
from cloudless.agent.storage.s3.request import parse_request
from cloudless.api.v1 import object_pb2, s3_gateway_pb2
from cloudless.core.storage.chunk_placement import Holder
from cloudless.errors import DiskFull, FailedPrecondition, NotFound, PermissionDenied

LARGE = random.Random(1).randbytes(3 << 20)


class Store:
    """The coordinators and the only holder."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.objects: dict[str, object_pb2.PutObjectRequest] = {}
        self.chunks: dict[bytes, bytes] = {}
        self.uid, self.keys, self.full = 1, {"KEY", "OTHER", "READER"}, False
        self.answering = asyncio.Event()
        self.answering.set()

    async def call(self, method: str, request):
        self.calls.append(name := method.partition("/")[2])
        key_id = request.access_key_id if name == "ResolveAccessKey" else request.access.access_key_id
        if key_id not in self.keys:
            raise NotFound("unknown key", reason="InvalidAccessKeyId")
        if name == "ResolveAccessKey":
            return s3_gateway_pb2.ResolveAccessKeyResponse(
                secret_access_key="secret", read_only=key_id == "READER", namespace=key_id.rstrip("2").lower()
            )
        if request.access.bucket == "foreign":
            raise PermissionDenied("another namespace's bucket", reason="AccessDenied")
        if name == "OpenBucket":
            bucket = {"uid": self.uid, "spec": {"replication_factor": 1}}
            return s3_gateway_pb2.OpenBucketResponse(bucket=bucket, data_key=bytes([self.uid]) * 32)
        if request.access.bucket_uid != self.uid:
            raise FailedPrecondition("created again", reason="StaleBucket")
        if name == "PutObject":
            self.objects[request.key] = request
            return object_pb2.PutObjectResponse()
        put = self.objects[request.data_id.decode() if name == "ListExtents" else request.key]
        if name == "ListExtents":
            return object_pb2.ListExtentsResponse(extents=[e for e in put.blob.extents if e.offset >= request.start])
        record = {"size": put.blob.size, "etag": put.etag, "attributes": put.attributes, "data_id": put.key.encode()}
        return object_pb2.GetObjectResponse(object=record, extents=put.blob.extents)

    async def put(self, node_id, name, data, ticket):
        if self.full:
            raise DiskFull("full")
        self.chunks[name] = data

    async def confirm(self, node_id, names, ticket):
        await self.answering.wait()
        return [name for name in names if name in self.chunks]

    async def get(self, node_id, name):
        if name not in self.chunks:
            raise NotFound("no such chunk")
        return self.chunks[name]


class Client:
    def __init__(self, port: int) -> None:
        self.port = port
        self.source = "127.0.0.1"  # of `connect`
        self.writers: list[asyncio.StreamWriter] = []

    def headers(self, method: str, path: str, body: bytes, headers: dict[str, str], key: str) -> dict[str, str]:
        host = f"127.0.0.1:{self.port}"
        request = AWSRequest(method, f"http://{host}{path}", data=body, headers=headers)
        S3SigV4Auth(Credentials(key, "secret"), "s3", "us-east-1").add_auth(request)
        return {"Host": host, "Content-Length": str(len(body)), **request.headers}

    async def send(self, method: str, path: str, body=b"", headers=None, *, key="KEY", wire=None):
        """`wire` is sent in place of the body that was signed."""

        def run():
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)) as connection:
                connection.request(method, path, wire or body, self.headers(method, path, body, headers or {}, key))
                response = connection.getresponse()
                return SimpleNamespace(status=response.status, headers=response.headers, body=response.read())

        return await asyncio.to_thread(run)

    async def connect(self):
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, local_addr=(self.source, 0))
        self.writers.append(writer)
        return reader, writer

    async def begin(self, method: str, path: str, body=b"", headers=None, *, key="KEY"):
        """Sends only the head."""
        reader, writer = await self.connect()
        fields = "".join(f"{n}: {v}\r\n" for n, v in self.headers(method, path, body, headers or {}, key).items())
        writer.write(f"{method} {path} HTTP/1.1\r\n{fields}\r\n".encode())
        return reader, writer


@pytest.fixture
async def store():
    return Store()


@pytest.fixture
async def client(store, monkeypatch):
    for name in ("KEY_TTL_S", "BUCKET_TTL_S", "UNKNOWN_TTL_S"):
        monkeypatch.setattr(access, name, 3600)
    monkeypatch.setattr(access, "MISSES_PER_CLIENT", (5, 0.0))
    monkeypatch.setattr(slots, "SLOTS", 4)
    holders = {"n": Holder("n", online=True, capacity_bytes=1 << 30)}
    view = SimpleNamespace(
        node_id="n", holders=holders, ticket=1, inline_max_bytes=64, now_ms=lambda: int(time.time() * 1000)
    )
    reader = ChunkReader(view, store)
    gateway = S3Gateway(store, view, BlobWriter(view, store, reader), reader)
    server = await asyncio.get_running_loop().create_server(gateway.connection, "127.0.0.1", 0)
    client = Client(server.sockets[0].getsockname()[1])
    yield client
    for writer in client.writers:
        writer.transport.abort()
    server.close()
    await gateway.close()


async def until_closed(reader: asyncio.StreamReader) -> bytes:
    try:
        return await asyncio.wait_for(reader.read(), 50)  # less than the idle timeout
    except ConnectionError:
        return b""


async def test_a_small_request_costs_one_call(client, store):
    await client.send("PUT", "/b/first", b"x")
    store.calls.clear()
    await client.send("PUT", "/b/k", b"data" * 1000)
    assert (await client.send("GET", "/b/k")).body == b"data" * 1000
    assert store.calls == ["PutObject", "GetObject"]


async def test_a_revoked_key_stops_at_once_although_it_is_cached(client, store):
    await client.send("PUT", "/b/k", b"x")
    store.keys.remove("KEY")
    for method, path in (("HEAD", "/b"), ("GET", "/b/k")):
        assert (await client.send(method, path)).status == 403


@pytest.mark.parametrize("body", [b"small" * 100, LARGE], ids=["small", "large"])
async def test_a_bucket_that_was_created_again_gets_its_own_key(client, store, body):
    await client.send("PUT", "/b/k", b"x")
    store.uid = 2
    assert (await client.send("PUT", "/b/k", body)).status == 200
    assert (await client.send("GET", "/b/k")).body == body


async def test_unknown_keys_cost_few_calls_and_do_not_lock_out_known_ones(client, store):
    await client.send("PUT", "/b/k", b"x")
    store.calls.clear()
    answers = [await client.send("GET", "/b/k", key=key) for key in ["SAME"] * 3 + [f"K{n}" for n in range(8)]]
    assert [answer.status for answer in answers] == [403] * 7 + [503] * 4
    assert store.calls == ["ResolveAccessKey"] * 5
    assert (await client.send("GET", "/b/k")).body == b"x"


@pytest.mark.parametrize("body", [b"small", LARGE], ids=["small", "large"])
async def test_a_wrong_or_truncated_body_is_not_committed(client, store, body):
    answer = await client.send("PUT", "/b/k", body, wire=body[:-1] + b"!")
    assert (answer.status, b"XAmzContentSHA256Mismatch" in answer.body) == (400, True)
    reader, writer = await client.begin("PUT", "/b/k", body)
    writer.write(body[:-1])
    writer.write_eof()
    assert b"200 OK" not in await until_closed(reader)
    assert (await client.send("PUT", "/b/other", body)).status == 200
    assert list(store.objects) == ["other"]


async def test_100_continue_follows_authorization(client):
    expect = {"Expect": "100-continue"}
    for key in ("UNKNOWN", "READER"):
        reader, _ = await client.begin("PUT", "/b/k", b"data", expect, key=key)
        head = await reader.readuntil(b"\r\n\r\n")
        assert (head.split()[1], b"Connection: close" in head) == (b"403", True)
    reader, writer = await client.begin("PUT", "/b/k", b"data", expect)
    assert await reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
    writer.write(b"data")
    assert await reader.readline() == b"HTTP/1.1 200 OK\r\n"


async def test_a_gzip_upload_is_stored_as_it_is(client):
    packed = gzip.compress(b"text" * 100)
    await client.send("PUT", "/b/k", packed, {"Content-Encoding": "aws-chunked,gzip"})
    answer = await client.send("GET", "/b/k")
    assert (answer.body, answer.headers["Content-Encoding"]) == (packed, "gzip")


async def test_a_failed_read_is_an_error_or_breaks_the_connection(client, store):
    await client.send("PUT", "/b/k", LARGE)
    extents = store.objects["k"].blob.extents
    del store.chunks[extents[2].chunk]
    with pytest.raises((http.client.IncompleteRead, ConnectionError)):
        await client.send("GET", "/b/k")
    del store.chunks[extents[0].chunk]
    answer = await client.send("GET", "/b/k")
    assert (answer.status, b"cannot be read" in answer.body) == (503, True)


async def test_a_full_disk_is_named(client, store):
    store.full = True
    answer = await client.send("PUT", "/b/k", b"x" * 1000)
    assert (answer.status, b"<Code>StorageFull</Code>" in answer.body) == (507, True)


async def test_stored_text_cannot_inject_headers(client, store):
    await client.send("PUT", "/b/k", b"x")
    store.objects["k"].attributes.headers.update(
        {"set-cookie": "a=b", "x-amz-meta-a": "1\r\nSet-Cookie: a=b", "x-amz-meta-b\r\nSet-Cookie": "a", "expires": "0"}
    )
    answer = await client.send("GET", "/b/k")
    assert (answer.body, answer.headers["Set-Cookie"], answer.headers["Expires"]) == (b"x", None, "0")
    assert (await client.send("GET", "/b/k?response-expires=0%0D%0ASet-Cookie%3Aa")).status == 400


@pytest.mark.parametrize("fails", [False, True])
async def test_a_long_copy_keeps_its_client_waiting_and_shares_chunks(client, store, monkeypatch, fails):
    monkeypatch.setattr(copy, "PAD_AFTER_S", 0.01)
    await client.send("PUT", "/b/k", LARGE)
    store.answering.clear()
    store.full = True  # so it can only succeed without storing anything
    reader, _ = await client.begin("PUT", "/b/copy", headers={"x-amz-copy-source": "b/k", "Connection": "close"})
    assert (await reader.readuntil(b"?>\n")).startswith(b"HTTP/1.1 200 OK")
    if fails:
        store.chunks.clear()
    store.answering.set()
    document = b"".join((await until_closed(reader)).split(b"\r\n")[2::2])
    assert ElementTree.fromstring(document).tag.endswith("Error" if fails else "CopyObjectResult")
    assert ("copy" in store.objects) is not fails


async def test_transfers_are_limited_for_each_namespace_and_in_all(client, store, monkeypatch):
    monkeypatch.setattr(slots, "WAIT_S", 0.01)
    store.keys |= {"KEY2", "THIRD"}

    async def upload(key: str):
        reader, writer = await client.begin("PUT", "/b/k", LARGE, {"Expect": "100-continue"}, key=key)
        return (await reader.readuntil(b"\r\n\r\n")).split()[1], reader, writer

    started = [await upload(key) for key in ("KEY", "KEY", "KEY2", "KEY2", "OTHER", "THIRD")]
    assert [each[0] for each in started] == [b"100", b"100", b"100", b"503", b"100", b"503"]
    assert (await client.send("PUT", "/b/small", b"x")).status == 200
    started[0][2].write(LARGE)
    assert await started[0][1].readline() == b"HTTP/1.1 200 OK\r\n"
    assert (await upload("THIRD"))[0] == b"100"


async def test_stalled_clients_are_dropped(client, store, monkeypatch):
    reader, writer = await client.connect()
    await client.send("PUT", "/b/k", b"x")  # by now, the first connection has its usual timeout for the head
    monkeypatch.setattr(connections, "IDLE_S", 0.05)
    fields = "".join(f"{n}: {v}\r\n" for n, v in client.headers("PUT", "/b/k", b"data", {}, "KEY").items())
    writer.write(f"PUT /b/k HTTP/1.1\r\n{fields}\r\nda".encode())
    assert b"RequestTimeout" in await reader.readuntil(b"</Error>")
    reader, writer = await client.connect()
    writer.write(b"GET / HTTP/1.1\r\nHost: unfinished")
    assert await until_closed(reader) == b""


async def test_an_endless_head_is_cut_off(client):
    reader, writer = await client.connect()
    writer.write(b"GET / HTTP/1.1\r\n" + b"".join(b"h%d: %s\r\n" % (n, b"v" * 8000) for n in range(20)))
    assert await until_closed(reader) == b""


async def test_idle_connections_are_evicted_for_new_ones(client, monkeypatch):
    monkeypatch.setattr(connections, "CONNECTIONS_MAX", 2)
    busy, writer = await client.begin("PUT", "/b/k", b"data", {"Expect": "100-continue"})
    await busy.readuntil(b"\r\n\r\n")
    idle, _ = await client.connect()
    assert (await client.send("PUT", "/b/other", b"x")).status == 200
    assert await until_closed(idle) == b""
    writer.write(b"data")
    assert await busy.readline() == b"HTTP/1.1 200 OK\r\n"


async def test_one_address_cannot_keep_all_connections_busy(client, monkeypatch):
    monkeypatch.setattr(connections, "CONNECTIONS_MAX", 2)
    client.source = "127.0.0.2"
    for _ in range(2):
        busy, _ = await client.begin("PUT", "/b/k", b"data", {"Expect": "100-continue"})
        await busy.readuntil(b"\r\n\r\n")
    assert (await client.send("PUT", "/b/other", b"x")).status == 200


async def test_one_namespace_cannot_keep_all_connections_busy(client, store, monkeypatch):
    monkeypatch.setattr(connections, "CONNECTIONS_MAX", 8)
    store.keys.add("KEY2")
    statuses = []
    for key in ("KEY", "KEY2") * 4:
        reader, _ = await client.begin("PUT", "/b/k", b"data", {"Expect": "100-continue"}, key=key)
        statuses.append((await reader.readuntil(b"\r\n\r\n")).split()[1])
    assert statuses == [b"100"] * 6 + [b"503"] * 2
    assert (await client.send("PUT", "/b/other", b"x", key="OTHER")).status == 200


@pytest.mark.parametrize(
    ("method", "target"),
    [
        *(("PUT", f"?{each}") for each in ("tagging", "cors", "lifecycle", "versioning", "acl")),
        *(("PUT", "/k?tagging"), ("PUT", "/k?acl"), ("POST", "?delete"), ("POST", "/k?uploadId=1")),
    ],
)
async def test_an_xml_body_is_not_read_before_its_bucket_is_authorized(client, method, target):
    reader, _ = await client.begin(method, f"/foreign{target}", b"<a/>", {"Expect": "100-continue"})
    assert (await reader.readline()).split()[1] == b"403"


async def test_large_xml_bodies_are_parsed_one_at_a_time_while_other_requests_are_served(client, monkeypatch):
    entered, proceed, parse = asyncio.Queue(), threading.Event(), documents.parse
    loop = asyncio.get_running_loop()

    def slow(data, *names):
        assert threading.current_thread() is not threading.main_thread()
        loop.call_soon_threadsafe(entered.put_nowait, data)
        proceed.wait(60)
        return parse(data, *names)

    monkeypatch.setattr(documents, "parse", slow)
    begun = [await client.begin("POST", "/b?delete", body := b"<Delete>%s</Delete>" % (b" " * 9000)) for _ in range(3)]
    for _, writer in begun:
        writer.write(body)
    await asyncio.wait_for(entered.get(), 60)
    assert (await client.send("PUT", "/b/other", b"x", key="OTHER")).status == 200
    assert entered.empty()
    proceed.set()
    assert [(await reader.readline()).split()[1] for reader, _ in begun] == [b"400"] * 3


async def test_a_version_id_cannot_inject_headers(client):
    assert (await client.send("DELETE", "/b/k?versionId=a%0Ab")).status == 400


def selected(method: str, target: str, headers: dict[str, str]) -> str:
    try:
        return routes.select(parse_request(method, target, headers.items(), ())).name
    except S3Error as error:
        return error.code


def test_every_api_operation_is_routed_correctly_or_not_implemented():
    model = Session().get_service_model("s3")
    same = {"GetBucketLifecycle", "PutBucketLifecycle", "ListDirectoryBuckets", "GetBucketNotification"}  # on the wire
    supported = {"PostObject"}  # SDKs only sign it
    for name in sorted(set(model.operation_names) - same):
        operation = model.operation_model(name)
        target, headers = operation.http["requestUri"].replace("{Bucket}", "b").replace("{Key+}", "k"), {}
        for member in operation.input_shape.required_members:
            place = operation.input_shape.members[member].serialization
            if place.get("location") == "querystring":
                target += f"{'&' if '?' in target else '?'}{place['name']}=1"
            elif place.get("location") == "header":
                headers[place["name"]] = "1"
        assert selected(operation.http["method"], target, headers) in (name, "NotImplemented")
        supported.add(selected(operation.http["method"], target, headers))
    assert supported - {"NotImplemented"} == {route.name for route in routes._ROUTES.values()}


@pytest.mark.parametrize(
    "header",
    [
        "x-amz-acl:public-read-write",
        "x-amz-grant-read:id=other",
        "x-amz-object-lock-mode:COMPLIANCE",
        "x-amz-bucket-object-lock-enabled:true",
        "x-amz-server-side-encryption:aws:kms",
        "x-amz-server-side-encryption-customer-algorithm:AES256",
        "x-amz-storage-class:GLACIER",
        "x-amz-website-redirect-location:/",
        "x-amz-write-offset-bytes:0",
    ],
)
def test_unsupported_header_is_not_implemented(header):
    assert selected("PUT", "/b/k", dict([header.split(":", 1)])) == "NotImplemented"


def test_two_busy_replicas_do_not_lock_out_a_third():
    pool = connections.Connections()

    class Fake:
        def __init__(self, address: str) -> None:
            self.client = address

        def abort(self) -> None:
            pool.remove(self)

    for number in range(connections.CONNECTIONS_MAX):
        pool.add(Fake(f"replica-{number % 2}"))
        pool.idle.clear()
    newcomers = [Fake("third") for _ in range(8)]
    for each in newcomers:
        pool.add(each)
    assert (list(pool.idle), len(pool.open)) == (newcomers, connections.CONNECTIONS_MAX)


@pytest.mark.parametrize(
    ("method", "target", "expected"),
    [
        ("GET", "/b?list-type=2&metadata=true", "ListObjectsV2"),
        ("GET", "/b/k?v=1&v=2&123", "GetObject"),
        ("PUT", "/b/k?trace=1", "PutObject"),
        ("PUT", "/b/k?partNumber=1", "NotImplemented"),
        ("DELETE", "/b?futureSubresource", "NotImplemented"),
        ("GET", "/b?prefix=a&prefix=b", "InvalidArgument"),
    ],
)
def test_parameters_that_are_no_subresource_are_ignored(method, target, expected):
    assert selected(method, target, {}) == expected


@pytest.mark.parametrize(("checksum", "status"), [("AAAAAA", b"200"), ("AAAAAQ", b"400")])
async def test_a_presigned_put_ignores_only_the_checksum_of_an_empty_body(client, checksum, status):
    query = f"x-amz-checksum-crc32={checksum}%3D%3D&x-amz-sdk-checksum-algorithm=CRC32"
    request = AWSRequest("PUT", f"http://h/b/k?{query}")
    S3SigV4QueryAuth(Credentials("KEY", "secret"), "s3", "us-east-1").add_auth(request)
    reader, writer = await client.connect()
    writer.write(
        f"PUT {request.url.removeprefix('http://h')} HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\na".encode()
    )
    assert (await reader.readline()).split()[1] == status


async def test_unsigned_requests_for_private_buckets_hardly_reach_the_coordinators(client, store):
    statuses = []
    for number in range(7):
        reader, writer = await client.connect()
        writer.write(f"GET /b{number}/k HTTP/1.1\r\nHost: h\r\n\r\n".encode())
        statuses.append((await reader.readline()).split()[1])
    assert (statuses, store.calls) == ([b"403"] * 5 + [b"503"] * 2, ["OpenBucket"] * 5)
