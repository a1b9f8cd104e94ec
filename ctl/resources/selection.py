"""Resolves `delete TYPE --all` and `delete TYPE -l SELECTOR` to the resources that they match."""

from collections.abc import Sequence
from typing import Final

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.resources import Query, Resource, kinds
from cloudless.ctl.resources.resource import default_namespace
from cloudless.wording import listed

_SELECTABLE: Final = (*kinds.APPLIED, kinds.NODE)


def selected(app: App, what: Sequence[str], selector: str, *, confirmed: bool) -> list[tuple[Resource, str, str]]:
    """Returns the (type, namespace, name) of each match. `what` is one word: a type, or several joined by commas. An
    empty selector matches everything. Raises InvalidArgument if a fabric-wide resource matches, unless `confirmed`."""
    if len(what) != 1 or "/" in what[0]:
        raise usage("-l and --all take a type, as in `delete workloads --all`", "give the type without names")
    found = []
    for subset in dict.fromkeys(map(resources.find_many, what[0].split(","))):
        resource = resources.find(subset.singular)
        if resource.kind not in _SELECTABLE:
            known = ", ".join(kind.plural for kind in _SELECTABLE)
            raise usage(
                f"-l and --all do not support {resource.plural}", f"they support {known}; delete others by name"
            )
        scope = default_namespace(app, resource.kind)
        items, _ = subset.items(app, Query(scope, False, selector))
        those = [(resource, scope, resource.name(item)) for item in items if resource.namespace(item) == scope]
        if not those:
            app.note(f"no {subset.plural}" + (f" in namespace {scope}" if scope else ""))
        found += those
    wide = [f"{resource.singular}/{name}" for resource, scope, name in found if not scope]
    if wide and not confirmed:
        raise usage(
            f"nothing was deleted: this would remove {listed(wide)} from the whole fabric", "add --yes to confirm"
        )
    return found
