"""Reads the objects of a request. A field that the route does not name is refused, never ignored."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from cloudless.coordinator.rpc.gateway.foreign import Exchange
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.values import json_values

TENANT: Final = "<default>"  # the namespace is in the path
_WORDS: Final = {str: "text", int: "an integer", bool: "true or false", dict: "an object", list: "a list"}
_ITEMS_MAX: Final = 1000
# Values that ask for nothing, which generated clients send by default.
_NEUTRAL: Final[Mapping[str, Any]] = {
    "tenantId": TENANT,
    "tenantIds": [TENANT],
    "tenantFilter": "PROVIDED",
    "withLease": False,
}


def unsupported(what: str) -> InvalidArgument:
    """Returns the NotSupported error that names the unsupported feature."""
    return InvalidArgument(f"{what[:200]} is not supported", reason="NotSupported", remedy="see docs/bpmn.md")


class Fields:
    """Validates a JSON object and reads its fields. `known` gives the type of each field. Null counts as absent."""

    def __init__(self, tree: Any, path: str = "", /, **known: type) -> None:
        """Checks the object's fields against the known types, ignoring nulls and refusing unknown ones."""
        if not isinstance(tree, dict):
            raise InvalidArgument(f"{path.rstrip('.')} must be an object", reason="BadValue")
        self._path, self._tree = path, {name: value for name, value in tree.items() if value is not None}
        for name, value in self._tree.items():
            if name not in known:
                if value not in ([], _NEUTRAL.get(name)):
                    raise unsupported(path + name + (" with this value" if name in _NEUTRAL else ""))
            elif type(value) is not known[name] or (type(value) is int and abs(value) >= 2**62):
                raise InvalidArgument(f"{path}{name} must be {_WORDS[known[name]]}", reason="BadValue")
            elif isinstance(value, list) and len(value) > _ITEMS_MAX:
                raise InvalidArgument(f"{path}{name} may have at most {_ITEMS_MAX} entries", reason="BadValue")

    def get(self, name: str, default: Any = None) -> Any:
        return self._tree.get(name, default)

    def need(self, name: str) -> Any:
        """Returns the field's value, or raises `InvalidArgument` if it is missing or empty."""
        if self._tree.get(name, "") == "":
            raise InvalidArgument(f"{self._path}{name} is required", reason="FieldRequired")
        return self._tree[name]

    def positive(self, name: str) -> int:
        """Returns the required integer field, and raises InvalidArgument unless it is above 0."""
        if (value := self.need(name)) <= 0:
            raise InvalidArgument(f"{self._path}{name} must be greater than 0", reason="BadValue")
        return int(value)

    def json(self, name: str) -> str:
        """Returns a field as JSON text, or "" if it is absent."""
        return json_values.checked(self._tree[name], self._path + name) if name in self._tree else ""

    def texts(self, name: str) -> list[str]:
        """Returns the field's list of strings, empty if it is absent; other entries raise InvalidArgument."""
        if not all(isinstance(entry, str) for entry in self.get(name, ())):
            raise InvalidArgument(f"{self._path}{name} must be a list of text", reason="BadValue")
        return list(self.get(name, ()))

    def each(self, name: str, /, **known: type) -> list[Fields]:
        """Returns the objects of a list field, each validated against `known`."""
        return [Fields(entry, f"{self._path}{name}[{at}].", **known) for at, entry in enumerate(self.get(name, ()))]


async def body(exchange: Exchange, /, **known: type) -> Fields:
    """Reads the request's JSON body, and returns it as fields that are checked against the known types."""
    return Fields(await exchange.json(), **known)


def date(time_ms: int) -> str | None:
    """Formats a time as ISO 8601 in UTC; 0 gives None."""
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=time_ms)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z") if time_ms else None


def variables_of(text: str, wanted: list[str], *, otherwise: str) -> dict[str, Any]:
    """Parses JSON into variables, limited to `wanted` if that is not empty. A value of a YAML workflow that is no
    object becomes the variable `otherwise`."""
    value = json_values.decode(text) if text else None
    found = value if isinstance(value, dict) else {} if value is None else {otherwise: value}
    return {name: found[name] for name in wanted if name in found} if wanted else found
