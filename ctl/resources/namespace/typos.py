"""Warns of a misspelled namespace. It cannot be refused: a namespace exists only through its resources."""

import difflib
from collections.abc import Iterable
from typing import Final

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.resources.stub import Query
from cloudless.errors import CloudlessError

_TYPES: Final = ("workloads", "services", "ingresses", "volumes", "buckets", "workflows")


def warn_of_unknown(app: App, namespaces: Iterable[str]) -> None:
    """Warns of each namespace that seems to hold no resource. Prints nothing if the resources cannot be listed."""
    known, unknown = {"default"}, set(namespaces) - {"", "*", "default"}
    for word in _TYPES:
        if not unknown:
            return
        resource = resources.find(word)
        try:
            known.update(map(resource.namespace, resource.items(app, Query(all_namespaces=True))[0]))
        except CloudlessError:
            return
        unknown -= known
    for name in sorted(unknown):
        hint = "".join(f"; did you mean {match}?" for match in difflib.get_close_matches(name.lower(), known, n=1))
        app.note(f"warning: found nothing in namespace {name}{hint}")
