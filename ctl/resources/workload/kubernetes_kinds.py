"""Keeps a Pod and a Deployment of the same name apart. Kubernetes allows both; here they would be one workload."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from cloudless.core.config_digest import KUBERNETES_KIND
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import CloudlessError, Conflict

if TYPE_CHECKING:
    from cloudless.manifest import Manifest


def check_kinds(app: App, workloads: Sequence[Manifest], *, consequence: str) -> None:
    """Raises Conflict, which ends with `consequence`, if a workload is stored as another Kubernetes kind."""
    ours = {each.key: each for each in workloads if KUBERNETES_KIND in each.spec.replica_annotations}
    asked = [partial(WORKLOAD.items, app, Query(namespace)) for namespace in sorted({key[0] for key in ours})]
    for answer in gather(asked) if asked else ():
        if isinstance(answer, CloudlessError):
            raise answer
        for there in answer[0]:
            namespace, name = there.metadata.namespace, there.metadata.name
            mine, theirs = ours.get((namespace, name)), there.spec.replica_annotations.get(KUBERNETES_KIND)
            if mine is not None and theirs and theirs != (kind := mine.spec.replica_annotations[KUBERNETES_KIND]):
                raise Conflict(
                    f"{mine.file}:{mine.line}: workload/{name} is a {theirs}, not a {kind}{consequence}",
                    reason="OtherKind",
                    remedy=f"rename the {kind}, or first run: cloudlessctl -n {namespace} delete workload {name}",
                )
