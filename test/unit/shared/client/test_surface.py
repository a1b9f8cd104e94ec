"""The public surface of `cloudless.client`: its types, its imports and its errors."""

from __future__ import annotations

import dataclasses
import importlib
import inspect
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.message_factory import GetMessageClass

import cloudless.client
from cloudless.api.v1 import control_pb2, secret_pb2
from cloudless.client import Client, _writes
from cloudless.client._calls import rpcs as _rpcs
from cloudless.client._collection import Collection, kind_of
from cloudless.contexts import Context
from cloudless.coordinator.rpc.method import WRITE
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.core.secret import Secret
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.manifest.documents import CLASSES
from cloudless.resources import KINDS, Kind

ROOT = Path(__file__).parents[4]
TOKEN = "clt_example0123456789"
BUNDLE = "-----BEGIN CERTIFICATE-----\n"

WRONG = """\
from cloudless.client import AsyncClient, Client, Klient  # attr-defined
from cloudless.core.service import Service

client = Client.from_context()
client.workloads.scale("web", "3")  # arg-type
client.workloads.get("web").status.redy  # attr-defined
client.workloads.wait("web", "ready")  # arg-type
client.resources(Service).put(client.workloads.get("web"))  # arg-type
next(client.nodes.watch()).object.spec  # attr-defined
text: str = client.secrets.read("db")["password"]  # assignment
client.nodes.delete("n1")  # attr-defined


async def main() -> None:
    AsyncClient.from_context().workloads.list()[0]  # index
"""


@pytest.fixture
def client() -> Client:
    """Its tests fail before they connect."""
    return Client(Context("test", ("127.0.0.1:1",), "test", bundle=BUNDLE, token=TOKEN))


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_mypy_accepts_the_manual_and_rejects_wrong_use(tmp_path: Path) -> None:
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "docs/python-client.md").read_text(), re.DOTALL)
    scripts = {f"example{number}.py": text for number, text in enumerate(examples)} | {"wrong.py": WRONG}
    for name, text in scripts.items():
        (tmp_path / name).write_text(text)
    # As for an installed package: its types are used, and its own errors are not reported.
    (tmp_path / "mypy.ini").write_text(
        f"[mypy]\nstrict = True\nmypy_path = {ROOT}\nfollow_imports = silent\nno_site_packages = True\n"
        "follow_imports_for_stubs = True\n"
    )
    done = subprocess.run([sys.executable, "-m", "mypy", *scripts], cwd=tmp_path, capture_output=True, text=True)
    found = set(re.findall(r"^(\S+):(\d+): error: .*\[(\S+)\]$", done.stdout, re.MULTILINE))
    lines = enumerate(WRONG.splitlines(), 1)
    assert found == {("wrong.py", str(n), line.rpartition("# ")[2]) for n, line in lines if "# " in line}, done.stdout
    assert (ROOT / "cloudless/py.typed").exists()


def test_every_exported_name_is_a_class() -> None:
    assert all(inspect.isclass(getattr(cloudless.client, name)) for name in cloudless.client.__all__)


def test_client_needs_no_extra_and_the_cli_loads_only_its_transport() -> None:
    program = """
import sys
import cloudless.ctl.client.client
assert not {"cloudless.core.model", "cloudless.client._calls.steps"} & set(sys.modules)
for name in "jwt OpenSSL numpy aiohttp httpx psutil opentelemetry prometheus_client grpc_health immutables".split():
    sys.modules[name] = None
from cloudless.client import AsyncClient, Client, FakeTasks, Worker, _writes
from cloudless.client._calls import rpcs
[each.descriptor for each in rpcs.rpcs().values()]
from cloudless.api.v1 import configmap_pb2, control_pb2
answers = {"GetConfigMap": configmap_pb2.GetConfigMapResponse(), "PutConfigMap": configmap_pb2.PutConfigMapResponse()}
answers["ListCoordinators"] = control_pb2.ListCoordinatorsResponse()
text = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {b: c}}"
assert _writes.apply(lambda call: answers[call.method], [text], "default", app="", profiles=())
assert not [name for name in sys.modules if name.startswith(("cloudless.coordinator", "cloudless.agent"))]
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_every_write_gets_an_idempotency_key() -> None:
    writes = [method.name for method in METHODS.values() if method.consistency is WRITE]
    assert "ScaleWorkload" in writes
    assert [name for name in writes if not _rpcs.call(name).write] == []


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.singular)
def test_every_kind_has_a_domain_class_and_its_requests(kind: Kind) -> None:
    rpcs = _rpcs.rpcs()
    record = rpcs[f"Put{kind.name}"].descriptor.input_type
    fields = {field.name for field in dataclasses.fields(CLASSES[kind.name])} - {"file", "line"}
    assert fields | {"dry_run"} <= set(record.fields_by_name)

    response = rpcs[f"Get{kind.name}"].descriptor.output_type.fields_by_name[kind.singular].message_type
    try:
        module = kind.load("cloudless.resources", "model")
    except ModuleNotFoundError:
        module = importlib.import_module(f"cloudless.core.{kind.singular}")
    cls = getattr(module, response.name)
    assert kind_of(cls) is kind
    collection = Collection(kind, cls, "default")
    assert isinstance(collection.decode(GetMessageClass(response)()), cls)
    for steps, verb in (
        (collection.get("a"), "Get"),
        (collection.delete("a", None), "Delete"),
        (collection.items(None, True, "a=b"), "List"),
    ):
        assert next(steps).method.startswith(verb)


def test_no_token_or_value_is_shown(client: Client, tmp_path: Path) -> None:
    shown = [repr(client), repr(vars(client)), repr(vars(client._transport)), repr(_rpcs.call("GetSecret", name=TOKEN))]
    (tmp_path / "ca.crt").write_text(BUNDLE)
    for attempt in (
        lambda: Client.from_token("127.0.0.1:1", f"{TOKEN} and more", ca_file=tmp_path / "ca.crt"),
        lambda: Client.from_token("127.0.0.1:1", Path(TOKEN), ca_file=tmp_path / "ca.crt"),
        lambda: Client.from_token("127.0.0.1:1", "ca.crt", ca_file=TOKEN),
        lambda: client.secrets.read("db", token=f"{TOKEN}\nmore"),
        lambda: client.apply(
            {"apiVersion": "cloudless.dev/v1", "kind": "Secret", "metadata": {"name": "a"}, "data": {"k": TOKEN}}
        ),
    ):
        with pytest.raises(InvalidArgument) as raised:
            attempt()
        shown += [str(raised.value), repr(raised.value)]
    assert TOKEN not in "".join(shown)


@pytest.mark.parametrize(
    ("attempt", "message"),
    [
        (lambda c: c.apply(), "no manifest"),
        (lambda c: c.apply("services: {web: {image: nginx}}"), "Compose file"),
        (lambda c: c.apply("{apiVersion: cloudless.dev/v1, kind: Node, metadata: {name: n}}"), "Node manifest"),
        (lambda c: c.apply("web.yaml"), "pathlib.Path"),
        (lambda c: c.apply(Path("absent.yaml")), "cannot read absent.yaml"),
        (lambda c: c.apply({"kind": object()}), "not JSON data"),
        (lambda c: c.resources(dict), "not the domain class"),
        (lambda c: c.resources(secret_pb2.Secret), "not the domain class"),
        (lambda c: c.resources(Secret).put(Secret()), "does not hold its contents"),
        (lambda c: c.workloads.list(namespace="a", all_namespaces=True), "leave out one"),
        (lambda c: c.workloads.wait(""), "name is empty"),
        (lambda c: c.workloads.wait("a", "ready"), "cannot wait until"),
        (lambda c: c.workloads.wait("a", timeout_s=float("nan")), "timeout_s is nan"),
        (lambda c: c.replicas.exec("a", "ls /"), "one string"),
        (lambda c: c.secrets.put("a", {}, audiences="billing"), "one string"),
        (lambda c: c.call(control_pb2.ListOptions(), control_pb2.WhoAmIResponse), "not the request"),
        (lambda c: c.call(control_pb2.WhoAmIRequest(), control_pb2.GetNodeResponse), "returns WhoAmIResponse"),
        (lambda c: c.call(control_pb2.LogsRequest(), control_pb2.LogsResponse), "use stream"),
        (lambda c: next(c.stream(control_pb2.CopyRequest(), control_pb2.CopyResponse)), "stream of requests"),
    ],
)
def test_wrong_use_is_explained(client: Client, attempt: Any, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        attempt(client)


def test_an_old_coordinator_is_noticed_before_the_first_write() -> None:
    spec = {"serviceAccount": "a", "containers": [{"name": "main", "image": "web:1"}]}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": "a"}, "spec": spec}
    answers = {"ListCoordinators": control_pb2.ListCoordinatorsResponse(coordinators=[{"id": "c2", "schema": 13}])}
    with pytest.raises(FailedPrecondition, match="c2 runs version unknown, and must pass through"):
        _writes.apply(lambda call: answers[call.method], [manifest], "default", app="", profiles=())
