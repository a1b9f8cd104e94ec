"""Explains why a rule's bucket does not answer."""

from collections.abc import Iterable, Iterator

from cloudless.coordinator.core.state import State
from cloudless.core.model import Node
from cloudless.core.storage.storage_node import STORAGE_FEATURE
from cloudless.resources.bucket import public
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.ingress.buckets import ALL, SITE
from cloudless.resources.ingress.model import Ingress, IngressProblem


def bucket_problems(state: State, ingress: Ingress, nodes: Iterable[Node]) -> Iterator[IngressProblem]:
    """Yields a problem for each missing or non-public bucket, and each node without a storage process."""
    namespace = ingress.metadata.namespace
    backends = dict.fromkeys(rule.bucket for rule in ingress.spec.rules if rule.bucket is not None)
    for to in backends:
        bucket = state.table(Bucket).get((namespace, to.name))
        if bucket is None and to.name != ALL:
            remedy = f"cloudlessctl bucket create {to.name} -n {namespace}"
            yield IngressProblem("BucketMissing", f"bucket {to.name} does not exist", remedy)
        elif bucket is not None and to.mode == SITE and not public.is_open(bucket.spec.public_access, site=True):
            remedy = f"set spec.publicAccess to site with `cloudlessctl edit bucket {to.name} -n {namespace}`"
            yield IngressProblem("BucketNotPublic", f"bucket {to.name} blocks public access", remedy)
    for node in nodes if backends else ():
        if not node.device.has_feature(STORAGE_FEATURE):
            message = f"ingress node {node.id} has no storage process, so it cannot serve buckets"
            yield IngressProblem("StorageUnsupported", message, f"cloudlessctl describe node {node.id}")
