"""The CAs that `bucket credentials` hands to clients, for each origin of the gateway's certificate."""

from __future__ import annotations

import contextlib
import socketserver
import ssl
import subprocess
import threading
from types import SimpleNamespace

import pytest

from cloudless.api.v1 import bucket_pb2, ingress_pb2
from cloudless.ctl.commands.bucket import gateway
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.s3 import trust

pytestmark = pytest.mark.slow


@pytest.fixture
def endpoint(tmp_path):
    for name in ("other", "own"):
        command = "openssl req -x509 -newkey ed25519 -nodes -keyout key -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*command.split(), "-out", name, "-subj", f"/CN={name}"], cwd=tmp_path, check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "own", tmp_path / "key")

    def greet(connection, *_):
        with contextlib.suppress(OSError):
            context.wrap_socket(connection, server_side=True).close()

    with socketserver.TCPServer(("127.0.0.1", 0), greet) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield f"https://127.0.0.1:{server.server_address[1]}"
        server.shutdown()


def obtain(endpoint, bundle):
    answer = SimpleNamespace(nodes=["n"], endpoints=[endpoint], starting=False, key=None, secret_access_key="")
    app = SimpleNamespace(
        client=SimpleNamespace(call=lambda *_, **__: answer),
        context=SimpleNamespace(bundle=bundle),
        clock=SimpleNamespace(monotonic_ms=int),
        settings=SimpleNamespace(request_timeout_ms=0),
        namespace="default",
        rotated=None,
    )
    return gateway.obtain(app, None, endpoint="")


def test_the_bundle_verifies_the_gateway(endpoint, tmp_path, monkeypatch):
    monkeypatch.setattr(gateway, "Progress", contextlib.nullcontext)
    monkeypatch.setattr(gateway, "_CONNECT_TIMEOUT_S", 60)
    own, other = (tmp_path / "own").read_text(), (tmp_path / "other").read_text()
    assert obtain(endpoint, own).bundle == own
    with pytest.raises(Unavailable, match=r"self.signed"):
        obtain(endpoint, other)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "own"))
    access = obtain(endpoint, other)
    assert own in access.bundle
    assert not access.public
    monkeypatch.setattr(trust, "public_cas", lambda: own)
    assert obtain(endpoint, other).public


def test_an_ingress_needs_no_gateway(monkeypatch):
    monkeypatch.setattr(gateway, "_handshake", lambda *_: None)
    hosts = {"m.test": {"name": "media", "mode": "site"}, "s3.test": {"name": "media"}}
    ingress = ingress_pb2.Ingress(
        spec={"rules": [{"host": host, "bucket": bucket} for host, bucket in hosts.items()]},
        status={"https_addresses": ["[::1]:443"], "certificates": [{"host": each, "state": "Ready"} for each in hosts]},
    )
    answer = SimpleNamespace(nodes=[], key=None, secret_access_key="")
    client = SimpleNamespace(call=lambda *_, **__: answer, pages=lambda *_: ([ingress], 1))
    app = SimpleNamespace(client=client, context=SimpleNamespace(bundle=""), namespace="default", rotated=None)
    media, other = (bucket_pb2.IssueBucketKeyRequest(bucket=name) for name in ("media", "other"))
    assert gateway.obtain(app, media, endpoint="").endpoint == "https://s3.test"
    assert gateway.obtain(app, other, endpoint="http://own.test").endpoint == "http://own.test"
    with pytest.raises(FailedPrecondition, match="no node serves S3"):
        gateway.obtain(app, other, endpoint="")
