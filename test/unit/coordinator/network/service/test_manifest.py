"""Service manifests: each problem with its location and hint, and the round trip to YAML."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.manifest import Source, parse
from cloudless.manifest.encode import document, to_yaml

EXAMPLE = Path(__file__).parents[5] / "config" / "examples" / "services" / "web.yaml"
HEAD = "apiVersion: cloudless.dev/v1\nkind: Service\nmetadata: {name: web}\nspec:\n"
PUBLISHED = "{port: 80, nodePort: 8080, nodeOnly: true, nodeAddress: '%s'}"


@pytest.mark.parametrize(
    ("spec", "problem"),
    [
        ("  workload: web\n  ports: [{port: 80}]\n", ""),
        ("  workload: web\n  headless: true\n", ""),
        ("  ports: [{port: 80}]\n", "spec: the service selects no replicas"),
        ("  workload: web\n  selector: {a: b}\n  ports: [{port: 80}]\n", "not both"),
        ("  workload: web\n", "spec.ports: a service needs a port"),
        ("  workload: web\n  ports: [{port: 0}]\n", "spec.ports[0].port: 0 is out of range"),
        ("  workload: web\n  ports: [{port: 80, targetPort: 99999}]\n", "spec.ports[0].targetPort"),
        ("  workload: web\n  ports: [{port: 80, targetPort: No_name}]\n", "not a port number or name"),
        ("  workload: web\n  ports: [{port: 80}, {port: 81, name: b}]\n", "spec.ports[0].name: a name is required"),
        ("  workload: web\n  ports: [{port: 80, name: a}, {port: 80, name: b}]\n", "TCP port 80 is already listed"),
        ("  workload: web\n  ports: [{port: 80, name: a}, {port: 80, name: b, protocol: UDP}]\n", ""),
        ("  workload: web\n  headless: true\n  sessionAffinity: ClientIP\n", "does no load balancing"),
        ("  workload: web\n  ports: [{port: 80}]\n  allowFrom: [shop, '*']\n", ""),
        ("  workload: web\n  ports: [{port: 80}]\n  allowFrom: [No_name]\n", "allowFrom[0]: 'No_name' is not"),
        (
            "  workload: web\n  headless: true\n  allowFrom: [shop]\n",
            "spec.allowFrom: it has no effect without ports",
        ),
        ("  backends: [{workload: a, weight: 90}, {selector: {a: b}}]\n  ports: [{port: 80}]\n", ""),
        ("  backends: [{weight: 9}]\n  ports: [{port: 80}]\n", "spec.backends[0]: the backend selects no replicas"),
        ("  backends: [{workload: a, weight: -1}]\n  ports: [{port: 80}]\n", "spec.backends[0].weight: -1 is out of"),
        ("  backends: [{workload: a}]\n  workload: b\n  ports: [{port: 80}]\n", "spec.backends: a service has"),
        ("  backends: [{addresses: [192.168.1.20]}]\n  ports: [{port: 80}]\n", ""),
        (
            "  backends: [{addresses: [192.168.1.20], workload: a}]\n  ports: [{port: 80}]\n",
            "spec.backends[0].addresses: the backend has addresses or replicas, not both",
        ),
        (
            "  backends: [{addresses: [db.example.com]}]\n  ports: [{port: 80}]\n",
            "spec.backends[0].addresses[0]: 'db.example.com' is not reachable",
        ),
        (
            "  backends: [{addresses: [10.0.0.7]}, {addresses: [10.0.0.7]}]\n  ports: [{port: 80}]\n",
            "spec.backends[1].addresses[0]: 10.0.0.7 is already listed in spec.backends[0].addresses[0]",
        ),
        (
            "  backends: [{addresses: [10.0.0.7]}]\n  ports: [{port: 80, targetPort: http}]\n",
            "spec.ports[0].targetPort: external addresses have no named ports",
        ),
        (
            "  backends: [{addresses: [10.0.0.7]}]\n  ports: [{port: 80, nodePort: 80}]\n",
            "spec.ports[0].nodePort: node ports route only to replicas",
        ),
        (
            f"  backends: [{{addresses: {[f'10.0.0.{n}' for n in range(65)]}}}]\n  ports: [{{port: 80}}]\n",
            "spec.backends: 65 addresses are too many",
        ),
        (
            "  workload: web\n  headless: true\n  preferClose: true\n",
            "spec.preferClose: a headless service does no load balancing",
        ),
        ("  workload: web\n  ports: [{port: 80, nodePort: 99999}]\n", "spec.ports[0].nodePort: 99999 is out of range"),
        ("  workload: web\n  headless: true\n  ports: [{port: 80, nodePort: 80}]\n", "cannot have node ports"),
        ("  workload: web\n  ports: [{port: 80}]\n  nodeSelector: {a: b}\n", "applies only to node ports"),
        (
            "  workload: web\n  ports: [{port: 1, name: a, nodePort: 9}, {port: 2, name: b, nodePort: 9}]\n",
            "spec.ports[1].nodePort: TCP port 9 is already listed",
        ),
        ("  workload: web\n  ports: [{port: 80}]\n  ipFamilies: [IPv4, IPv6]\n", ""),
        (
            "  workload: web\n  ports: [{port: 80}]\n  ipFamilies: [IPv5]\n",
            "spec.ipFamilies: 'IPv5' is not a valid list of IP families",
        ),
        ("  backends: [{addresses: [10.0.0.7]}]\n  ports: [{port: 80}]\n  ipFamilies: [IPv6]\n", "support only IPv4"),
        ("  workload: web\n  allPorts: true\n  aliases: [My_db, db.example.com]\n", ""),
        ("  workload: web\n  allPorts: true\n  aliases: ['a b']\n", "spec.aliases[0]: 'a b' is not a DNS name"),
        ("  workload: web\n  allPorts: true\n  headless: true\n", "spec.allPorts: a headless service has no"),
        ("  externalName: db.example.com.\n  ports: [{port: 80}]\n", ""),
        ("  externalName: 192.0.2.1\n", "is an address, not a DNS name"),
        ("  externalName: a.example\n  workload: web\n", "spec.workload: a service with an externalName is only"),
        ("  backends: [{weight: 0}]\n  ports: [{port: 80}]\n", ""),
        ("  backends: [{addresses: [10.0.0.7]}]\n  headless: true\n", ""),
        ("  backends: [{workload: a}]\n  headless: true\n", "does no load balancing"),
        ("  workload: web\n  ports: [{port: 80, nodeOnly: true}]\n", "nodeOnly needs a node port"),
        ("  workload: web\n  ports: [{port: 80, nodePort: 80, nodeAddress: 'a; b'}]\n", "is not a node's IP address"),
        ("  workload: web\n  ports: [{port: 80, nodePort: 80, nodeAddress: '::1'}]\n", "use 127.0.0.1"),
        (f"  workload: web\n  ports: [{PUBLISHED % '127.0.0.1'}, {PUBLISHED % '192.0.2.1'}]\n", ""),
        (f"  workload: web\n  ports: [{PUBLISHED % '0.0.0.0'}, {PUBLISHED % '::'}]\n", ""),
        (f"  workload: web\n  ports: [{PUBLISHED % '0.0.0.0'}, {PUBLISHED % '127.0.0.1'}]\n", "is already listed"),
        ("  workload: web\n  clusterIP: None\n  ports: [{port: 80}]\n", "did you mean 'headless'?"),
    ],
)
def test_each_problem_has_its_location(spec: str, problem: str) -> None:
    found = [str(each) for each in parse([Source("web.yaml", HEAD + spec)]).problems]
    assert len(found) == (1 if problem else 0), found
    assert problem in "".join(found)


def test_example_round_trips() -> None:
    parsed = parse([Source("service.yaml", EXAMPLE.read_bytes())])
    (service,) = parsed.services
    assert (parsed.problems, parsed.manifests, service.metadata.namespace) == ((), (), "default")
    written = to_yaml(document(service))
    (again,) = parse([Source("again.yaml", written)]).services
    assert (again.metadata, again.spec) == (service.metadata, service.spec)
