"""Handles Namespace manifests. A namespace exists while it holds a resource; it is never created or deleted."""

from collections.abc import Collection, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather_all
from cloudless.ctl.resources import Query, kinds
from cloudless.errors import FailedPrecondition
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.manifest import NamespaceManifest

_NAMED: Final = 10


def note_no_action(app: App, manifests: Iterable[NamespaceManifest]) -> None:
    """Notes that Namespace manifests need no action, and that their labels and annotations are not stored."""
    lost: dict[str, bool] = {}
    for manifest in manifests:
        metadata = manifest.metadata
        lost[metadata.name] = lost.get(metadata.name, False) or bool(metadata.labels or metadata.annotations)
    for name, more in lost.items():
        line = f"namespace/{name} does not need to be created: it exists while it holds a resource"
        app.note(line + ("; its labels and annotations are not kept" if more else ""))


def report_remaining(
    app: App, manifests: Sequence[NamespaceManifest], *, kept: Collection[tuple[str, str]] = ()
) -> int:
    """Reports whether each namespace is empty after the resources in the same files were deleted. Unlike in Kubernetes,
    other resources in it are kept, and listed. Returns the exit status: 0 if only the deliberately `kept` resources
    remain, given as (namespace, TYPE/NAME)."""
    code = 0
    for name in dict.fromkeys(manifest.metadata.name for manifest in manifests):
        left = _left(app, name)
        if not left:
            app.note(f"namespace/{name} no longer exists: it is empty")
            continue
        if all((name, resource) in kept for resource in left):
            app.note(f"namespace/{name} remains, because it holds {', '.join(left[:_NAMED])}")
            continue
        app.note(f"error: namespace/{name} was not deleted: it still holds {listed(left, _NAMED)}")
        app.note(f"hint: to delete them: cloudlessctl -n {name} delete {' '.join(left[:_NAMED])}")
        code = FailedPrecondition.exit_code
    return code


def _left(app: App, namespace: str) -> list[str]:
    """Returns the resources in the namespace as `TYPE/NAME`, except those being deleted."""
    query = Query(namespace)
    held = [resources.load(kind) for kind in kinds.APPLIED if kind.namespaced]
    found = []
    for kind, (items, _) in zip(held, gather_all([partial(kind.items, app, query) for kind in held]), strict=True):
        found += [
            kind.full_name(item)
            for item in items
            if kind.namespace(item) == namespace and not getattr(item, "deleting", False)
        ]
    return found
