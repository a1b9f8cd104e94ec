"""Puts off the imports with which Airflow prepares for a database, an API server and a terminal. Tasks have none.

Only the listed modules get a stand-in, which imports the real one at its first use. Each entry depends on how Airflow's
fixed version uses the names: a stand-in cannot be a base class or be caught.
"""

from __future__ import annotations

import builtins
import contextlib
import importlib
import sys
from collections.abc import Iterator, Sequence
from types import SimpleNamespace
from typing import Any

_LOGGING = ("click", "httpcore", "httpx")  # only to leave them out of tracebacks
# By importer, the beginnings of the imported names.
_PUT_OFF = {
    "airflow.settings": ("sqlalchemy", "airflow.utils.orm_event_handlers", "airflow._shared.observability.traces"),
    "airflow.configuration": ("airflow.models",),
    "airflow.secrets.metastore": ("sqlalchemy",),
    "airflow._shared.logging.structlog": _LOGGING,
    "airflow.sdk._shared.logging.structlog": _LOGGING,
    "airflow._shared.module_loading.file_discovery": ("pathspec",),
    "airflow.sdk._shared.module_loading.file_discovery": ("pathspec",),
    "airflow.sdk.execution_time.task_runner": (
        "airflow.sdk.api.client",
        "airflow.dag_processing.bundles",
        "airflow.sdk._shared.observability.traces",
    ),
    "structlog.dev": ("rich",),
    "structlog.tracebacks": ("rich",),
}
# They check each provider's description of itself against a schema.
_CHECKING = (
    "airflow.providers_manager",
    "airflow._shared.providers_discovery.providers_discovery",
    "airflow.sdk._shared.providers_discovery.providers_discovery",
)
_ACCEPTING = SimpleNamespace(validate=lambda _: None)
_NO_SCHEMAS = SimpleNamespace(validators=SimpleNamespace(validator_for=lambda _: lambda _: _ACCEPTING))


class _StandIn(type):
    """Stands in for a module or name until its first use. It is a class, because Airflow checks that for some."""

    _of: tuple[str, str]  # a module, and a name in it; without one, the module's top package

    def _real(cls) -> Any:
        """Imports and returns the real module or class that this stand-in replaces."""
        module, name = cls._of
        found = importlib.import_module(module)
        return getattr(found, name) if name else sys.modules[module.partition(".")[0]]

    def __getattr__(cls, name: str) -> object:
        return getattr(cls._real(), name)

    def __call__(cls, *arguments: Any, **named: Any) -> object:
        return cls._real()(*arguments, **named)

    def __instancecheck__(cls, value: Any) -> bool:
        return cls._of[0] in sys.modules and isinstance(value, cls._real())


@contextlib.contextmanager
def lazily() -> Iterator[None]:
    """Defers the listed imports within the block."""
    real = builtins.__import__

    def imported(name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> Any:
        """Replaces `__import__`: returns a lazy stand-in for a deferred import, or else imports normally."""
        importer = globals.get("__name__") if globals and not level else None
        found = importer and _stand_in(importer, name, fromlist or ())
        return found or real(name, globals, locals, fromlist, level)

    builtins.__import__ = imported
    try:
        yield
    finally:
        builtins.__import__ = real


def _stand_in(importer: str, module: str, names: Sequence[str]) -> object:
    """Returns the lazy replacement for this import, or None if it is not deferred."""
    if module == "jsonschema" and importer in _CHECKING:
        return _NO_SCHEMAS
    if list(names) == ["ObjectStoragePath"] and importer == "airflow.sdk.definitions._internal.templater":
        module = "airflow.sdk.io.path"
    elif not module.startswith(_PUT_OFF.get(importer, ())):
        return None
    made = {name: _StandIn(name or module, (), {"_of": (module, name)}) for name in names or [""]}
    return SimpleNamespace(**made) if names else made[""]
