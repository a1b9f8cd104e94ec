"""Keeps a rollback from restoring registry credentials. A registry accepts its present password, whichever revision
pulls from it."""

from collections.abc import Mapping
from contextlib import suppress

from cloudless.api.v1 import app_pb2 as pb
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core.members import belongs
from cloudless.coordinator.apps.definitions import contents
from cloudless.coordinator.core.state import State
from cloudless.core.secret import REGISTRY, SecretRecord
from cloudless.core.syntax import registry_credentials
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.model import App


def keep_newest(state: State, envelope: Envelope, app: App, content: pb.AppContent) -> list[str]:
    """Changes the content of an earlier revision in place. Returns warnings."""
    warnings = []
    for resource in (resource for resource in content.resources if resource.secret.type == REGISTRY):
        name = resource.secret.metadata.name
        if (found := _newest(state, envelope, app, name)) is None:
            continue
        old, new = (registry_credentials.of_secret(values) or {} for values in (resource.secret.data, found[1]))
        if not (changed := sorted(scope for scope in old.keys() & new.keys() if old[scope] != new[scope])):
            continue
        if old.keys() <= new.keys():
            resource.CopyFrom(found[0])
            warnings.append(
                f"secret/{name} keeps its newer registry credentials; the files of this revision have the earlier ones"
            )
        else:
            warnings.append(
                f"secret/{name} gets its earlier credentials for {', '.join(changed)}, because the newer ones lack "
                f"{min(old.keys() - new.keys())}"
            )
    return warnings


def _newest(state: State, envelope: Envelope, app: App, name: str) -> tuple[pb.AppResource, Mapping[str, bytes]] | None:
    """Returns the resource that gives a registry secret its newest values, and those values; None if there is none."""
    record = state.table(SecretRecord).get((app.metadata.namespace, name))
    if record is not None:
        if record.secret.type != REGISTRY or not belongs(record.secret.metadata, app.metadata):
            return None
        # By name: values that were set outside the source must not become readable as part of a revision.
        return pb.AppResource(stored={"kind": "Secret", "name": name}), envelope.open(record)
    for revision in reversed(app.history):
        with suppress(FailedPrecondition):
            for resource in contents.opened(state, envelope, app, revision).resources:
                if resource.secret.type == REGISTRY and resource.secret.metadata.name == name:
                    return resource, resource.secret.data
    return None
