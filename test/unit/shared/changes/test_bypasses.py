"""Host ports, clones and restored volumes are ways to restricted data too."""

import pytest

from cloudless.changes import planner
from cloudless.changes.change import Change, Intent, Resource
from cloudless.core.rules import defaults
from cloudless.manifest import Source, parse
from cloudless.testing.planning import MemoryStore


def resource(kind, name, spec):
    text = f"{{apiVersion: cloudless.dev/v1, kind: {kind}, metadata: {{name: {name}}}, spec: {{{spec}}}}}"
    (document,) = parse([Source("-", text)]).documents
    return Resource(kind, defaults.metadata_of(document.metadata), document.spec)


def workload(name, volume, port=""):
    container = f"{{name: main, image: '{name}:1', volumeMounts: [{{name: a, mountPath: /a}}], ports: [{port}]}}"
    return resource(
        "Workload", name, f"volumes: [{{name: a, persistent: {{name: {volume}}}}}], containers: [{container}]"
    )


PORT = "{containerPort: 80, hostPort: 8080}"
VOLUME = resource("Volume", "pages", "")
STORED = (
    resource("Ingress", "web", "rules: [{host: a.example, service: web, port: 80}], allowFrom: [10.0.0.0/8]"),
    resource("Service", "web", "workload: web, ports: [{port: 80}]"),
    workload("web", "pages"),
    VOLUME,
    resource("Volume", "empty", ""),
    resource("Volume", "clone", "")._replace(origin="pages"),
    resource("Volume", "clone-of-clone", "")._replace(origin="clone"),
    resource("VolumeSnapshot", "monday", "volume: pages"),
    resource("Volume", "filling", "source: {snapshot: monday}"),
)


@pytest.mark.parametrize(
    ("new", "is_refused"),
    [
        (workload("web", "pages", PORT), True),
        (workload("files", "pages", PORT), True),
        (workload("files", "clone", PORT), True),
        (workload("files", "clone-of-clone", PORT), True),
        (workload("files", "filling", PORT), True),
        (workload("files", "empty", PORT), False),
        (workload("files", "pages"), False),
    ],
)
def test_a_host_port_needs_consent_if_it_leads_to_restricted_data_or_a_copy(new, is_refused):
    before = MemoryStore({stored.key: stored for stored in STORED})
    findings = planner.plan(Change(before, {new.key: new}, Intent(from_files=True)))
    assert any((found.reason, found.level) == ("ReachWidened", "refusal") for found in findings) == is_refused
