"""Hides from viewers what a Compose app may have taken from its `.env` and its mounted files.

Compose projects keep their passwords there, and the app's source needs the operator role. The functions change their
message in place.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from cloudless.coordinator.rpc.call import current
from cloudless.core.model import Role
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_ONE_OFF, COMPOSE_PROJECT

if TYPE_CHECKING:
    from cloudless.api.v1 import ingress_proxy_pb2, types_pb2

HIDDEN: Final = "(hidden)"
_OWN_ANNOTATIONS: Final = ("cloudless.dev/", "compose.cloudless.dev/", COMPOSE_PROJECT)
_WORDS: Final = ("command", "args", "process")


def are_hidden(metadata: Metadata) -> bool:
    """Returns whether a resource's Compose values are hidden from the current caller."""
    return _is_of_app(metadata.labels) and not current().caller.may(Role.OPERATOR, metadata.namespace)


def _is_of_app(labels: Mapping[str, str]) -> bool:
    """Returns whether the labels mark a Compose resource of an app or a one-off job."""
    return COMPOSE_PROJECT in labels and (APP in labels or COMPOSE_ONE_OFF in labels)


def hide_workload(workload: types_pb2.Workload) -> None:
    """Masks the workload's foreign annotations and its spec's values in place."""
    annotations = workload.metadata.annotations
    for key in list(annotations):
        if not key.startswith(_OWN_ANNOTATIONS):
            annotations[key] = HIDDEN
    hide_spec(workload.spec)


def hide_spec(message: Any) -> None:
    """Hides the variables and commands of a spec, also those of its probes and hooks."""
    if message.DESCRIPTOR.name == "EnvVar" and message.value:
        message.value = HIDDEN
    for field, value in message.ListFields():
        if field.name in _WORDS:
            value[:] = [HIDDEN]
        elif field.message_type is not None and not field.message_type.GetOptions().map_entry:
            for part in [value] if hasattr(value, "ListFields") else value:
                hide_spec(part)


def hide_labels(services: Iterable[ingress_proxy_pb2.LabelledService]) -> None:
    """Hides the labels of `LabelledService` messages, except the fabric's own."""
    for labels in (service.labels for service in services):
        for key in [key for key in labels if not key.startswith(_OWN_ANNOTATIONS)]:
            labels[key] = HIDDEN


def hide_files(config_map: Any) -> None:
    """Replaces every value of the config map with a placeholder, in place."""
    spec = config_map.spec
    spec.data.update(dict.fromkeys([*spec.data, *spec.binary_data], HIDDEN))
    spec.ClearField("binary_data")
