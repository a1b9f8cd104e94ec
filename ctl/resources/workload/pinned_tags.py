"""Tells the user that an unchanged workload does not follow a tag that has moved."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from cloudless.core.rules.image import is_pinnable, pull_policy
from cloudless.core.spec import ImagePullPolicy, WorkloadType, all_containers
from cloudless.ctl.app import App

if TYPE_CHECKING:
    from cloudless.deploy.writes import Outcome
    from cloudless.manifest.documents import Manifest


def note_unchecked(app: App, manifests: Iterable[Manifest], outcomes: Iterable[Outcome]) -> None:
    """Prints a note on the first unchanged workload whose tag is expected to move."""
    unchanged = {(outcome.namespace, outcome.name) for outcome in outcomes if outcome.changed == "unchanged"}
    for manifest in manifests:
        if manifest.key not in unchanged or manifest.spec.type in (WorkloadType.JOB, WorkloadType.CRON):
            continue
        for container in filter(is_pinnable, all_containers(manifest.spec)):
            if pull_policy(container) is ImagePullPolicy.ALWAYS:
                namespace, name = manifest.key
                scope = "" if namespace == app.namespace else f" -n {namespace}"
                restart = f"cloudlessctl rollout restart {name}{scope}"
                app.note(f"note: apply does not look for a newer {container.image}; `{restart}` does")
                return
