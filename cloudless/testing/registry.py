"""A real registry for tests and benchmarks: Debian's `docker-registry` on loopback, what stands before it (a proxy that
cuts connections, a server of tokens), and images to put into it. A missing registry is an error, never a reason to
skip."""

from __future__ import annotations

import base64
import contextlib
import datetime
import functools
import gzip
import hashlib
import io
import json
import platform
import shutil
import socket
import ssl
import subprocess
import tarfile
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import httpx

from cloudless.dev.image import BUSYBOX

START_S = 20.0
USER, PASSWORD = "alice", "open-sesame"
# bcrypt of that password, as `htpasswd -B` writes it
_HTPASSWD = "alice:$2y$04$aZOzU7mdATXgQwL2di..zeKhbmvAdU0RMVVUjctjYkPvY5iKLtoIK\n"
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv8l": "arm", "armv7l": "arm", "i686": "386"}
ARCHITECTURE = _ARCHITECTURES.get(platform.machine(), platform.machine())
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
INDEX = "application/vnd.oci.image.index.v1+json"
DOCKER_LIST = "application/vnd.docker.distribution.manifest.list.v2+json"
_CONFIG = "application/vnd.oci.image.config.v1+json"
_LAYER = "application/vnd.oci.image.layer.v1.tar"


def digest_of(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


# Images ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class RemoteImage:
    """An image's bytes, as a registry keeps them."""

    manifest: bytes
    blobs: Mapping[str, bytes]  # by digest: config and layers
    layers: Sequence[str]  # their digests, the lowest first

    @property
    def digest(self) -> str:
        return digest_of(self.manifest)


def make_layer(files: Mapping[str, bytes], *, links: Mapping[str, str] | None = None) -> bytes:
    """An uncompressed tar; every file may be executed."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, data in files.items():
            info = tarfile.TarInfo(name)
            info.size, info.mode = len(data), 0o755
            tar.addfile(info, io.BytesIO(data))
        for name, target in (links or {}).items():
            info = tarfile.TarInfo(name)
            info.type, info.linkname = tarfile.SYMTYPE, target
            tar.addfile(info)
    return buffer.getvalue()


@functools.lru_cache(maxsize=4)
def _gzip(data: bytes) -> bytes:
    return gzip.compress(data, 1, mtime=0)


def _zstd(data: bytes) -> bytes:
    """A Zstandard frame of raw blocks (RFC 8878): nothing is saved, but who reads it needs the format."""
    frame = bytearray(b"\x28\xb5\x2f\xfd\xa0" + len(data).to_bytes(4, "little"))
    step = 128 * 1024
    for start in range(0, len(data), step):
        block = data[start : start + step]
        last = start + step >= len(data)
        frame += ((len(block) << 3) | last).to_bytes(3, "little") + block
    return bytes(frame)


_COMPRESSIONS: Mapping[str, tuple[Callable[[bytes], bytes], str]] = {
    "gzip": (_gzip, "+gzip"),
    "zstd": (_zstd, "+zstd"),
    "none": (lambda data: data, ""),
}


@functools.cache
def shell_layer() -> bytes:
    """Busybox with a shell and a few more of its names."""
    links = {f"bin/{name}": "busybox" for name in ("sh", "cat", "echo", "sleep", "ls", "httpd", "sha256sum")}
    return make_layer({"bin/busybox": BUSYBOX.read_bytes()}, links=links)


def make_image(
    layers: Sequence[bytes],
    *,
    command: Sequence[str] = ("/bin/sh", "-c", "sleep 3600"),
    architecture: str = ARCHITECTURE,
    compression: str = "gzip",
) -> RemoteImage:
    """`compression`: gzip, zstd, or none."""
    pack, ending = _COMPRESSIONS[compression]
    packed = [pack(layer) for layer in layers]
    config = json.dumps(
        {
            "architecture": architecture,
            "os": "linux",
            "config": {"Cmd": list(command), "Env": ["PATH=/bin"]},
            "rootfs": {"type": "layers", "diff_ids": [digest_of(layer) for layer in layers]},
        }
    ).encode()
    media_type = _LAYER + ending
    manifest = json.dumps(
        {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": descriptor(config, _CONFIG),
            "layers": [descriptor(layer, media_type) for layer in packed],
        }
    ).encode()
    blobs = {digest_of(data): data for data in (config, *packed)}
    return RemoteImage(manifest, blobs, [digest_of(layer) for layer in packed])


def make_module(data: bytes, *, layer_type: str = "application/wasm") -> RemoteImage:
    """A WebAssembly module as an OCI artifact, in the layout that tools have agreed on."""
    said = {"architecture": "wasm", "os": "wasip1", "layerDigests": [digest_of(data)]}
    config = json.dumps(said).encode()
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": descriptor(config, "application/vnd.wasm.config.v0+json"),
        "layers": [descriptor(data, layer_type)],
    }
    blobs = {digest_of(each): each for each in (config, data)}
    return RemoteImage(json.dumps(manifest).encode(), blobs, [digest_of(data)])


def descriptor(data: bytes, media_type: str, **more: Any) -> dict[str, Any]:
    return {"mediaType": media_type, "digest": digest_of(data), "size": len(data), **more}


def make_index(images: Mapping[str, RemoteImage], *, media_type: str = INDEX, stated: bool = True) -> bytes:
    """An index of images by platform: `linux/arm/v7`. Not `stated`: it does not say which is for which."""
    entries = []
    for name, image in images.items():
        system, architecture, *variant = name.split("/")
        wanted = {"os": system, "architecture": architecture, **({"variant": variant[0]} if variant else {})}
        entries.append(descriptor(image.manifest, MANIFEST, **({"platform": wanted} if stated else {})))
    return json.dumps({"schemaVersion": 2, "mediaType": media_type, "manifests": entries}).encode()


def write_layout(path: Path, documents: Mapping[bytes, Mapping[str, str]], blobs: Sequence[bytes]) -> None:
    """An archive of an OCI layout: manifests or indexes with their annotations, and what else they need."""
    entries = [
        descriptor(data, json.loads(data).get("mediaType", MANIFEST), annotations=dict(annotations))
        for data, annotations in documents.items()
    ]
    files = {f"blobs/sha256/{digest_of(data)[7:]}": data for data in (*documents, *blobs)}
    files["oci-layout"] = b'{"imageLayoutVersion": "1.0.0"}'
    files["index.json"] = json.dumps({"schemaVersion": 2, "manifests": entries}).encode()
    path.write_bytes(make_layer(files))


# The registry ---------------------------------------------------------------------------------------------


class DebianRegistry:
    """One process of docker-registry; may be stopped and started again on the same data and port."""

    def __init__(self, directory: Path, *, auth: Mapping[str, Any] | None = None, tls: bool = False) -> None:
        """`auth`: of its configuration, as `basic_auth` and `TokenServer.auth` give it; None: public. `tls`: with a
        certificate for 127.0.0.1 whose authority is `authority`."""
        self.authority = directory / "authority.pem"
        self._tls = tls
        if shutil.which("docker-registry") is None:
            raise RuntimeError("docker-registry is missing: apt-get install docker-registry")
        self.directory = directory
        self.port = free_port()
        self._auth = auth
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def url(self) -> str:
        return f"{'https' if self._tls else 'http'}://{self.address}"

    def start(self) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        config: dict[str, Any] = {
            "version": 0.1,
            "log": {"level": "info"},
            "storage": {"filesystem": {"rootdirectory": str(self.directory / "data")}},
            "http": {"addr": self.address, "secret": uuid.uuid4().hex},
        }
        if self._tls:
            key = self.directory / "server.key"
            _, _, pem = certificate = _signer()
            self.authority.write_bytes(pem)
            key.write_bytes(_private_pem(certificate[0]))
            config["http"]["tls"] = {"certificate": str(self.authority), "key": str(key)}
        if self._auth is not None:
            config["auth"] = dict(self._auth)
        path = self.directory / "config.yml"
        path.write_text(json.dumps(config))  # JSON is YAML
        with (self.directory / "registry.log").open("ab") as log:
            self._process = subprocess.Popen(["docker-registry", "serve", str(path)], stdout=log, stderr=log)
        end_s = time.monotonic() + START_S
        while True:
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port), timeout=1):
                return
            if self._process.poll() is not None or time.monotonic() > end_s:
                raise RuntimeError(f"docker-registry did not start: {(self.directory / 'registry.log').read_text()}")
            time.sleep(0.02)

    def stop(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            process.kill()
            process.wait()

    def push(self, repository: str, tag: str, image: RemoteImage, *, headers: Mapping[str, str] | None = None) -> str:
        """Puts the image there under a tag and returns its full name."""
        with self._client(headers) as client:
            for digest, data in image.blobs.items():
                self._push_blob(client, repository, digest, data)
            self._push_manifest(client, repository, tag, image.manifest, MANIFEST)
        return f"{self.address}/{repository}:{tag}"

    def push_index(
        self,
        repository: str,
        tag: str,
        images: Mapping[str, RemoteImage],
        *,
        media_type: str = INDEX,
        stated: bool = True,
    ) -> str:
        """Puts images there by digest, and their index (see `make_index`) under a tag."""
        with self._client(None) as client:
            for image in images.values():
                for digest, data in image.blobs.items():
                    self._push_blob(client, repository, digest, data)
                self._push_manifest(client, repository, image.digest, image.manifest, MANIFEST)
            self._push_manifest(
                client, repository, tag, make_index(images, media_type=media_type, stated=stated), media_type
            )
        return f"{self.address}/{repository}:{tag}"

    def damage(self, digest: str) -> None:
        """Turns one bit of a blob (a manifest is one too) on the registry's disk."""
        name = digest.removeprefix("sha256:")
        path = self.directory / "data/docker/registry/v2/blobs/sha256" / name[:2] / name / "data"
        data = bytearray(path.read_bytes())
        data[len(data) // 2] ^= 1
        path.write_bytes(data)

    def requests(self) -> list[str]:
        """Method and path of each request that it answered."""
        found = []
        for line in (self.directory / "registry.log").read_text().splitlines():
            if 'msg="response completed' in line:
                fields = dict(part.split("=", 1) for part in line.split(" ") if "=" in part)
                found.append(f"{fields['http.request.method']} {fields['http.request.uri'].strip(chr(34))}")
        return found

    def _client(self, headers: Mapping[str, str] | None) -> httpx.Client:
        verify = ssl.create_default_context(cafile=str(self.authority) if self._tls else None)
        return httpx.Client(
            base_url=self.url, headers=dict(headers or {}), timeout=30, follow_redirects=True, verify=verify
        )

    @staticmethod
    def _push_blob(client: httpx.Client, repository: str, digest: str, data: bytes) -> None:
        begun = client.post(f"/v2/{repository}/blobs/uploads/").raise_for_status()
        place = begun.headers["location"]
        joint = "&" if urlsplit(place).query else "?"
        client.put(
            f"{place}{joint}digest={digest}", content=data, headers={"Content-Type": "application/octet-stream"}
        ).raise_for_status()

    @staticmethod
    def _push_manifest(client: httpx.Client, repository: str, name: str, data: bytes, media_type: str) -> None:
        client.put(
            f"/v2/{repository}/manifests/{name}", content=data, headers={"Content-Type": media_type}
        ).raise_for_status()


def basic_auth(directory: Path) -> Mapping[str, Any]:
    """Of a registry that lets only USER in, with PASSWORD."""
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / "htpasswd"
    path.write_text(_HTPASSWD)
    return {"htpasswd": {"realm": "test", "path": str(path)}}


def basic_header() -> Mapping[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()}


def docker_config(registry: str, *, username: str = USER, password: str = PASSWORD) -> str:
    """The file that `docker login` writes."""
    auth = base64.b64encode(f"{username}:{password}".encode()).decode()
    return json.dumps({"auths": {registry: {"auth": auth}}})


class TokenServer:
    """Gives tokens that a docker-registry with `auth` takes: to USER with PASSWORD, for any repository; to others for
    repositories that begin with `public/`. `asked` are the scopes of each request."""

    def __init__(self, directory: Path, *, life_s: int = 300) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.life_s = life_s
        self.asked: list[str] = []
        self._key, self._certificate, pem = _signer()
        self._bundle = directory / "token.pem"
        self._bundle.write_bytes(pem)
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), self._handler())
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    @property
    def realm(self) -> str:
        return f"http://127.0.0.1:{self._server.server_address[1]}/token"

    @property
    def auth(self) -> Mapping[str, Any]:
        names = {"realm": self.realm, "service": "test-registry", "issuer": "test-issuer"}
        return {"token": {**names, "rootcertbundle": str(self._bundle)}}

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def token(self, repository: str, actions: Sequence[str]) -> str:
        import jwt

        now = int(time.time())
        claims = {
            "iss": "test-issuer",
            "aud": "test-registry",
            "sub": USER,
            "iat": now,
            "nbf": now - 5,
            "exp": now + self.life_s,
            "jti": uuid.uuid4().hex,
            "access": [{"type": "repository", "name": repository, "actions": list(actions)}],
        }
        return jwt.encode(claims, self._key, algorithm="ES256", headers={"x5c": [self._certificate]})

    def _handler(self) -> type[BaseHTTPRequestHandler]:
        tokens = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                scope = parse_qs(urlsplit(self.path).query).get("scope", [""])[0]
                tokens.asked.append(scope)
                repository = scope.split(":")[1] if scope.count(":") == 2 else ""
                known = self.headers.get("Authorization", "") == basic_header()["Authorization"]
                if not (known or repository.startswith("public/")):
                    self.send_response(401)
                    self.end_headers()
                    return
                body = {"token": tokens.token(repository, ["pull"]), "expires_in": tokens.life_s}
                data = json.dumps(body).encode()
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(data)))
                self.end_headers()
                self.wfile.write(data)

            def log_message(self, format: str, *arguments: object) -> None:
                """Nothing."""

        return Handler


def _signer() -> tuple[Any, str, bytes]:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import NameOID

    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "tokens")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(hours=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(IPv4Address("127.0.0.1"))]), critical=False)
        .sign(key, hashes.SHA256())
    )
    der = certificate.public_bytes(serialization.Encoding.DER)
    return key, base64.b64encode(der).decode(), certificate.public_bytes(serialization.Encoding.PEM)


def _private_pem(key: Any) -> bytes:
    from cryptography.hazmat.primitives import serialization

    pem: bytes = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return pem


# What stands before it ------------------------------------------------------------------------------------


class CuttingProxy:
    """Passes TCP on to a registry; after `cut_after` bytes of an answer it cuts the connection, `cuts` times in all.
    `passed` counts the bytes of answers. While `stall_after` is not 0, an answer stands still after that many."""

    def __init__(self, target: tuple[str, int], *, cut_after: int = 0, cuts: int = 0, stall_after: int = 0) -> None:
        self.cut_after, self.cuts = cut_after, cuts
        self.stall_after = stall_after
        self._closed = threading.Event()
        self.passed = 0
        self.done = 0
        self._target = target
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._open: set[socket.socket] = set()
        threading.Thread(target=self._serve, daemon=True).start()

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self._listener.getsockname()[1]}"

    def close(self) -> None:
        self._listener.close()
        self.hang_up()

    def hang_up(self) -> None:
        """Ends every connection that there is."""
        self._closed.set()
        for each in list(self._open):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def _serve(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
                server = socket.create_connection(self._target)
            except OSError:
                return
            self._open |= {client, server}
            sent = [0]  # of the present answer; a connection serves several requests
            threading.Thread(target=self._pump, args=(client, server, False, sent), daemon=True).start()
            threading.Thread(target=self._pump, args=(server, client, True, sent), daemon=True).start()

    def _pump(self, source: socket.socket, sink: socket.socket, answers: bool, sent: list[int]) -> None:
        try:
            while data := source.recv(65536):
                if not answers:
                    sent[0] = 0
                else:
                    sent[0] += len(data)
                    self.passed += len(data)
                    if self.done < self.cuts and sent[0] > self.cut_after:
                        self.done += 1
                        break
                    if self.stall_after and sent[0] > self.stall_after:
                        self._closed.wait()
                        break
                sink.sendall(data)
        except OSError:
            pass  # the other direction has ended
        finally:
            for each in (source, sink):
                with contextlib.suppress(OSError):
                    each.shutdown(socket.SHUT_RDWR)
                self._open.discard(each)
                each.close()


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextlib.contextmanager
def running(registry: DebianRegistry) -> Iterator[DebianRegistry]:
    registry.start()
    try:
        yield registry
    finally:
        registry.stop()
