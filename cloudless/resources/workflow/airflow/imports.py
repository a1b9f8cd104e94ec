"""Records the settings on which the import of a project's DAG files depended. A workflow keeps the record in an
annotation, and is stale once one of them changes. For a secret, only the value's version is recorded."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any, Final

import msgspec

from cloudless.airflow_runtime import CONNECTIONS, SETTINGS, VARIABLES
from cloudless.airflow_runtime.names import variable_name

if TYPE_CHECKING:
    from cloudless.api.v1 import secret_pb2
    from cloudless.core.secret import SecretEntry

ANNOTATION: Final = "cloudless.dev/dag-import"
RETIRED: Final = "retired"  # in place of a record: its project no longer defines the DAG
PREFIXES: Final = {VARIABLES: "AIRFLOW_VAR_", CONNECTIONS: "AIRFLOW_CONN_", SETTINGS: ""}  # by secret
CONFIG_MAPS: Final = (SETTINGS, VARIABLES)
# A setting is `env:NAME`, or `key:KEY` of the config map of the variables. A read may end in `*`.
ENV: Final = "env:"
KEY: Final = "key:"
_READS_MAX: Final = 200
_CONFIDENTIAL: Final = "secret/"


class Record(msgspec.Struct, frozen=True, omit_defaults=True):
    version: int
    reads: tuple[str, ...] = ()
    marks: dict[str, str] = {}  # of those that existed
    files: tuple[str, ...] = ()  # none: all of the project's


@dataclass(frozen=True)
class Settings:
    """Holds a namespace's settings. `secrets` are their visible records, as messages or as the state has them."""

    config_maps: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    secrets: Mapping[str, Any] = field(default_factory=dict)

    def keys(self) -> dict[str, set[str]]:
        """Returns, by the name of each secret, its keys and those of the config map of that name."""
        return {
            name: {*self.config_maps.get(name, ()), *(entry.key for entry in self._entries(name))} for name in PREFIXES
        }

    def _entries(self, name: str) -> Sequence[secret_pb2.SecretEntry | SecretEntry]:
        """Returns the entries of the named secret, or () if there is no such secret."""
        return self.secrets[name].entries if name in self.secrets else ()

    @cached_property
    def _marks(self) -> dict[str, str]:
        """Returns a fingerprint of each setting's value. A later source replaces an earlier one, as in a task."""
        found = {
            kind + key: hashlib.sha256(value.encode(errors="replace")).hexdigest()[:16]
            for kind, name in ((ENV, SETTINGS), (KEY, VARIABLES))
            for key, value in self.config_maps.get(name, {}).items()
        }
        for name in (SETTINGS, VARIABLES, CONNECTIONS):
            for entry in self._entries(name):
                written = f"{self.secrets[name].created_at_ms}.{entry.same_since or self.secrets[name].version}"
                found[ENV + PREFIXES[name] + entry.key] = f"{_CONFIDENTIAL}{name}@{written}"
        return found

    def marks(self, reads: Iterable[str]) -> dict[str, str]:
        """Returns the fingerprint of each existing setting that `reads` names, exactly or by a prefix and `*`."""
        exact = set(reads)
        prefixes = tuple(read[:-1] for read in exact if read.endswith("*"))
        return {name: mark for name, mark in sorted(self._marks.items()) if name in exact or name.startswith(prefixes)}

    def confidential(self, reads: Iterable[str] = ("*",)) -> list[str]:
        """Returns the settings among `reads` whose values come from a secret."""
        return [name for name, mark in self.marks(reads).items() if mark.startswith(_CONFIDENTIAL)]


def encoded(settings: Settings, reads: Iterable[str], files: Iterable[str]) -> str:
    """Returns the JSON record of an import, with the current fingerprints of the settings that it read."""
    read = sorted(set(reads))
    read = read if len(read) <= _READS_MAX else ["*"]
    return msgspec.json.encode(Record(1, tuple(read), settings.marks(read), tuple(files))).decode()


@lru_cache(256)
def decoded(text: str) -> Record | None:
    """Parses the record of an import, or returns None if this release cannot read it."""
    try:
        record = msgspec.json.decode(text, type=Record)
    except (msgspec.DecodeError, UnicodeError):
        return None
    return record if record.version == 1 else None


def changed(record: Record, settings: Settings) -> list[str]:
    """Returns the names, as users know them, of the settings that have changed since the import."""
    now = settings.marks(record.reads)
    return described(name for name in sorted({*now, *record.marks}) if now.get(name) != record.marks.get(name))


def described(settings: Iterable[str]) -> list[str]:
    """Returns the settings' names as users know them. A variable is looked up under three names, but named once."""
    found: dict[str, str] = {}
    for setting in settings:
        name = setting.partition(":")[2]
        if setting.startswith(KEY) or name.startswith(PREFIXES[VARIABLES]):
            text = f"variable {variable_name(name.removeprefix(PREFIXES[VARIABLES]))}"
        elif name.startswith(PREFIXES[CONNECTIONS]):
            text = f"connection {name.removeprefix(PREFIXES[CONNECTIONS])}"
        else:
            text = f"setting {name}"
        found[text.lower()] = text
    return list(found.values())
