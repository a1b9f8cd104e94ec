"""Reads stored resources for `edit` and `label`, which write them back."""

from dataclasses import dataclass
from typing import Any

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.stub import Stub


@dataclass(frozen=True)
class LiveObject:
    """Holds a stored record, its manifest, and the stub that writes it."""

    item: Any
    manifest: dict[str, Any]
    stub: Stub

    @property
    def full_name(self) -> str:
        return f"{self.stub.kind.singular}/{self.item.metadata.name}"


def find(app: App, word: str, name: str) -> LiveObject:
    """Fetches a resource with its manifest. Raises NotFound, or InvalidArgument for a type that cannot be read back as
    one."""
    resource = resources.find(word)
    if resource.stub is None or resource.to_manifest is None:
        editable = ", ".join(kind.plural for kind in kinds.APPLIED if resources.load(kind).to_manifest)
        raise usage(f"{word}/{name} has no editable manifest", f"editable types are {editable}")
    item = resource.get(app, name)
    return LiveObject(item, resource.to_manifest(item), resource.stub)
