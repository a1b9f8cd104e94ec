"""Finds the resource that a request is about. Only names are read from a request, and only if they look like names."""

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from google.protobuf.descriptor import MethodDescriptor

from cloudless.coordinator.rpc.access import DEFAULT_NAMESPACE, Rule, Scope
from cloudless.resources import KINDS

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import spec_pb2
    from cloudless.core.spec import Metadata

INVALID: Final = "(invalid)"
NAMES_MAX: Final = 32

# No fabric token matches (they have underscores or capitals), so a token pasted in place of an id is not recorded.
_is_name = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}").fullmatch
_is_coordinator_id = re.compile(r"(?!cl[st]_)[A-Za-z0-9][\w.-]{0,62}", re.ASCII).fullmatch
_is_key = re.compile(r"(?!cl[st]_)[\w.-]{1,64}", re.ASCII).fullmatch

_NOUNS: Final = sorted(
    {kind.name for kind in KINDS}
    | {"AccessDevice"}
    | {"ApiToken", "Coordinator", "Node", "NotificationChannel", "Replica", "Silence", "Token", "User", "Workload"},
    key=lambda noun: (-len(noun), noun),
)
# Fields that hold a name, in order of preference. Each maps to its resource kind, if that differs from the method's.
_NAME_FIELDS: Final = {
    "metadata": "",
    "name": "",
    "secrets": "Secret",
    "replica_id": "Replica",
    "volume": "Volume",
    "id": "",
    "node_name": "Node",
    "node_id": "Node",
    "coordinator_id": "Coordinator",
}
# Workflow requests name a run by its number. Their `key` is user-defined and may be personal data.
_OF_WORKFLOWS: Final = re.compile(r".*/(run|task|trigger|step_job)\.proto").fullmatch
_RUN_FIELDS: Final = ("id", "run_id", "run")
_DETAIL_FIELDS: Final = ("key", "token_id", "container", "port", "upload", "replicas", "version", "audience")


class Subject(NamedTuple):
    namespace: str
    resources: tuple[str, ...]  # never empty
    detail: str


class Subjects:
    def __init__(self, rpc: MethodDescriptor, rule: Rule) -> None:
        """Derives from the RPC's descriptor its kind of resource, and its fields for names and details."""
        field = rpc.input_type.fields_by_name.get("start")
        start = None if field is None else field.message_type  # a numeric `start` field is not a stream's start message
        fields = (rpc.input_type if start is None else start).fields_by_name
        service = re.sub(r"Service$", "", rpc.containing_service.name).replace("People", "User")
        candidates = ("Replica" if rpc.name.endswith("Replica") else "", service, rpc.name)
        noun = next((noun for text in candidates for noun in _NOUNS if noun in text), "")
        self.kind = noun.lower()
        self.bulk = "workloads" in fields  # each command has its own subject
        self._rule = rule
        self._in_start = start is not None
        self._names = [(field, (kind or noun).lower()) for field, kind in _NAME_FIELDS.items() if field in fields]
        self._details = [field for field in _DETAIL_FIELDS if field in fields]
        if _OF_WORKFLOWS(rpc.containing_service.file.name):
            of_runs = rpc.containing_service.name != "TriggerService"
            numbered = [field for field in _RUN_FIELDS if field in fields and fields[field].message_type is None]
            named = [(field, "workflow") for field in ("workflow", "name") if field in fields]
            self.kind = "run" if of_runs else "workflow"
            self._names = [(field, "run") for field in numbered if of_runs] + named
            self._details = [field for field in ("step", "action") if field in fields]
        self._has_namespace = "namespace" in fields

    def of(self, request: Any) -> Subject:
        """Returns the namespace, resources and details that a request names. `request` is None if it was not read."""
        if request is None:
            return Subject("", (self.kind,), "")
        message = request.start if self._in_start else request
        detail = " ".join(_details(message, self._details)) if self._details else ""
        for field, kind in self._names:
            if field == "metadata":
                return self.of_metadata(message.metadata)
            if value := getattr(message, field):
                names = (str(value),) if isinstance(value, str | int) else value[:NAMES_MAX]
                return Subject(self._namespace(request, message), tuple(_named(kind, name) for name in names), detail)
        return Subject(self._namespace(request, message), (self.kind,), detail)

    def of_metadata(self, metadata: spec_pb2.Metadata | Metadata) -> Subject:
        return Subject(_checked(metadata.namespace or DEFAULT_NAMESPACE), (_named(self.kind, metadata.name),), "")

    def _namespace(self, request: Message, message: Any) -> str:
        """Returns the request's namespace for the audit record, or "" if it names none or several."""
        if self._rule.scope in (Scope.NAMED, Scope.VISIBLE):
            found = tuple(self._rule.namespaces(request) or ())
            return _checked(found[0]) if len(found) == 1 else ""
        return _checked(message.namespace) if self._has_namespace and message.namespace else ""


def _checked(name: str) -> str:
    """Returns the name, or INVALID if it does not look like a name."""
    return name if _is_name(name) else INVALID


def _named(kind: str, name: str) -> str:
    """Returns KIND/NAME, with INVALID in place of a text that does not look like a name."""
    return f"{kind}/{name if _is_name(name) or (kind == 'coordinator' and _is_coordinator_id(name)) else INVALID}"


def _details(message: Message, fields: Iterable[str]) -> Iterable[str]:
    """Yields `field=value` for the set fields, with a placeholder for values that are not names."""
    for field in fields:
        value = getattr(message, field)
        if value or field == "replicas":
            text = str(value).lower() if isinstance(value, bool) else str(value)
            yield f"{field}={text if _is_key(text) else INVALID}"
