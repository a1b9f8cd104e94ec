"""`delete TYPE --all` and `delete TYPE -l SELECTOR`: which things that means."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.resources import Query, Resource

_KINDS: Final = (resources.WORKLOAD, resources.SERVICE, resources.SECRET, resources.POLICY, resources.NODE)
_NAMED: Final = 10


def selected(app: App, what: Sequence[str], selector: str, *, confirmed: bool) -> list[tuple[Resource, str, str]]:
    """(kind, namespace, name) of each. `what` is one word: a type, or several joined by commas; no selector selects
    all. What belongs to no namespace (nodes, policies without one) is the whole fabric's: raises InvalidArgument that
    names it, unless `confirmed`."""
    if len(what) != 1 or "/" in what[0]:
        raise usage("-l and --all go with a type, as in `delete workloads --all`", "name the type alone")
    found = []
    for listed in dict.fromkeys(map(resources.find_many, what[0].split(","))):
        resource = resources.find(listed.singular)
        if resource not in _KINDS:
            known = ", ".join(kind.plural for kind in _KINDS)
            raise usage(
                f"-l and --all do not go with {resource.plural}", f"they go with {known}; name others one by one"
            )
        # As a policy's name does, `policies` means those of the whole fabric unless -n says otherwise.
        namespace = app.explicit_namespace if resource is resources.POLICY else app.namespace
        scope = namespace if resource.namespaced else ""
        items, _ = listed.items(app, Query(scope, False, selector))
        those = [(resource, scope, resource.name(item)) for item in items if resource.namespace(item) == scope]
        if not those:
            app.note(f"no {listed.plural}" + (f" in namespace {scope}" if scope else ""))
        found += those
    wide = [f"{resource.singular}/{name}" for resource, scope, name in found if not scope]
    if wide and not confirmed:
        named = ", ".join(wide[:_NAMED]) + (f" and {len(wide) - _NAMED} more" if len(wide) > _NAMED else "")
        raise usage(f"nothing was deleted: this takes {named} from the whole fabric", "if you mean that, add --yes")
    return found
