"""Every TLS client accepts a private CA made by `openssl req -x509`, which Python 3.13 refuses by default."""

from __future__ import annotations

import ast
import ssl
import subprocess
from pathlib import Path

import pytest

from cloudless.host.tls_clients import client_context

ROOT = Path(__file__).parents[3]
# A library that makes its own context, and the argument that gives it ours.
LIBRARIES = {"PoolManager": "ssl_context", "AsyncHTTPTransport": "verify", "httpx.AsyncClient": "verify"}
LIBRARIES |= {"HTTPSConnection": "context", "SMTP_SSL": "context", "starttls": "context"}
STRICT = ("create_default_context", "create_urllib3_context", "create_ssl_context")


def test_no_client_makes_its_own_default_context() -> None:
    found = []
    for path in (each for name in ("agent", "coordinator", "ctl", "cloudless") for each in (ROOT / name).rglob("*.py")):
        text = path.read_text()
        if path.name == "tls_clients.py" or not any(name in text for name in (*STRICT, *LIBRARIES)):
            continue
        for call in (each for each in ast.walk(ast.parse(text)) if isinstance(each, ast.Call)):
            written = ast.unparse(call.func)
            name = written if written in LIBRARIES else written.rpartition(".")[2]
            given = {each.arg for each in call.keywords}
            if name in STRICT or (name in LIBRARIES and not given & {LIBRARIES[name], "transport"}):
                found.append(f"{path.relative_to(ROOT)}:{call.lineno}")
    assert found == [], "use cloudless.host.tls_clients.client_context"


def test_a_ca_made_by_openssl_req_is_accepted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def make(name: str, *more: str) -> None:
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        command = ["openssl", "req", "-x509", *key, "-subj", f"/CN={name}", "-out", f"{name}.pem", *more]
        subprocess.run(command, cwd=tmp_path, check=True, capture_output=True)

    make("ca")
    make("server", "-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "subjectAltName=DNS:server.test")
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(tmp_path / "server.pem", tmp_path / "server.key")

    def shake(context: ssl.SSLContext, name: str = "server.test") -> None:
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        client = context.wrap_bio(down, up, server_hostname=name)
        for side in (client, serving.wrap_bio(up, down, server_side=True)):
            with pytest.raises(ssl.SSLWantReadError):
                side.do_handshake()
        client.do_handshake()

    def as_in_python_3_13(*, default=ssl.create_default_context, **arguments) -> ssl.SSLContext:
        context = default(**arguments)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    with pytest.raises(ssl.SSLCertVerificationError, match="key usage"):
        shake(ssl.create_default_context(cafile=tmp_path / "ca.pem"))
    shake(client_context(ca_file=tmp_path / "ca.pem"))
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        shake(client_context(ca_file=tmp_path / "ca.pem"), "other.test")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake(client_context())
