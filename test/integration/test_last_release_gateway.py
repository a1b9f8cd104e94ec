"""An ingress node or gateway of release 0.2 admits nobody whom this coordinator's tables keep out."""

import base64
import json
import subprocess

from cloudless.api.v1.access_pb2 import AccessTable
from cloudless.api.v1.ingress_table_pb2 import IngressTable
from cloudless.coordinator.network.ingress.table import routes_message
from cloudless.resources.ingress.model import IngressRule, IngressSpec
from cloudless.testing.last_release import V0_2

KEYS = [base64.b64encode(bytes([each]) * 32).decode() for each in (1, 2)]
# Prints what the generator of its proxy configuration is given.
GENERATE = """
import json, sys
from cloudless.agent.access.devices import admitted
from cloudless.agent.ingress import private, routes
from cloudless.api.v1.access_pb2 import AccessTable
from cloudless.api.v1.ingress_table_pb2 import IngressTable
table, access = map(bytes.fromhex, sys.argv[1:])
devices = admitted(AccessTable.FromString(access), now_ms=0)
routing = private.admitting(routes.checked(IngressTable.FromString(table)), devices)
print(json.dumps({
    "closed": {route.ingress: route.closed for route in routing.routes},
    "admitted": {route.ingress: route.devices for route in routing.routes},
    "namespaces": {address: device.may_use("home") for address, device in devices.by_address.items()},
}))
"""


def test_it_closes_what_it_does_not_understand(tmp_path):
    def spec(name, **fields):
        return IngressSpec(rules=(IngressRule(host=f"{name}.test", service="web"),), private=True, **fields)

    specs = {("home", name): spec(name) for name in ("plain", "closed")}
    table = IngressTable(routes=routes_message(specs | {("home", "some"): spec("some", devices_from=("10.193.0.4",))}))
    next(each for each in table.routes if each.ingress == "closed").closed = "MiddlewareMissing"
    access = AccessTable(network="10.193.0.0/24")
    access.peers.add(public_key=KEYS[0], address="10.193.0.4", namespaces=["home"])
    parts = {"services": ["home/web"], "ingresses": ["home/plain"], "hosts": ["plain.test"]}
    access.peers.add(public_key=KEYS[1], address="10.193.0.5", **parts)
    argv = [V0_2.programs() / "python", "-c", GENERATE, *(each.SerializeToString().hex() for each in (table, access))]
    found = json.loads(subprocess.run(argv, cwd=tmp_path, stdout=subprocess.PIPE, check=True).stdout)
    assert found["closed"] == {"plain": False, "closed": True, "some": True}
    assert found["admitted"]["plain"] == ["10.193.0.4"]
    assert found["namespaces"] == {"10.193.0.4": True, "10.193.0.5": False}
