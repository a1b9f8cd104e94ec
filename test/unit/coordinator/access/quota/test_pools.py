"""The fabric's own limits keep room for other namespaces, and new quota resources wait for the end of an upgrade."""

import itertools

import pytest

from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.storage.buckets import state as buckets
from cloudless.coordinator.workflows.definitions import state as workflows
from cloudless.core.spec import Metadata
from cloudless.testing.buckets import put_bucket
from cloudless.testing.fakes.volume_fabric import VolumeFabric


def bucket(name, namespace):
    return put_bucket(name, namespace=namespace)


def workflow(name, namespace):
    return workflows.PutWorkflow(Metadata(name, namespace), b"spec", None, b"graph!")


@pytest.mark.parametrize(
    ("module", "limit", "pool", "put"),
    [
        (buckets, "BUCKETS_MAX", 8, bucket),
        (workflows, "WORKFLOWS_MAX", 8, workflow),
        (workflows, "VERSIONS_BYTES_MAX", 80, workflow),
    ],
)
@pytest.mark.parametrize(("schema", "alone"), [(16, 8), (17, 6)])
def test_namespace_share_is_enforced_once_all_coordinators_support_it(
    module, limit, pool, put, schema, alone, monkeypatch
):
    monkeypatch.setattr(module, limit, pool)
    fabric = VolumeFabric("a")
    assert fabric.apply(AnnounceCoordinator("c1", "1.0", schema)).result.accepted
    results = (fabric.apply(put(f"name-{number}", "busy")).result for number in range(20))
    assert len(list(itertools.takewhile(lambda result: result.accepted, results))) == alone
    assert fabric.apply(put("other", "other")).result.accepted == (schema == 17)
