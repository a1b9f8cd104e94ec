"""The planner runs on the coordinator's event loop, so its work must not grow faster than the change."""

from unittest import mock

import pytest

from cloudless.changes import planner, ways
from cloudless.changes.change import Change, Indexed, Intent, Resource
from cloudless.core.spec import Metadata
from cloudless.resources.ingress.model import IngressRule, IngressSpec
from cloudless.testing.planning import MemoryStore
from cloudless.testing.work import calls

APPLY, EDIT = Intent(from_files=True), Intent(is_edit=True)
OFFICE = ("192.0.2.0/24",)


def ingress(name, *addresses, allow_from=()):
    parts = (each.partition("/") for each in addresses)
    rules = tuple(IngressRule(host=host, path=f"/{path}", service="web") for host, _, path in parts)
    return Resource("Ingress", Metadata(name, "default"), IngressSpec(rules=rules, allow_from=allow_from))


def together(pattern, count, **options):
    return [ingress("all", *map(pattern.format, range(count)), **options)]


def apart(pattern, count, **options):
    return [ingress(f"app{number}", pattern.format(number), **options) for number in range(count)]


def plan(stored, wanted, intent=APPLY):
    before = MemoryStore({each.key: each for each in stored})
    return planner.plan(Change(before, {each.key: planner.merged(before, each, intent) for each in wanted}, intent))


CHANGES = {
    "other hosts": lambda n: (together("a{}.test", n), together("b{}.test", n)),
    "other hosts, opened": lambda n: (together("a{}.test", n, allow_from=OFFICE), together("b{}.test", n)),
    "opened": lambda n: (together("a{}.test", n, allow_from=OFFICE), together("a{}.test", n)),
    "paths opened": lambda n: (together("a.test/{:04}", n, allow_from=OFFICE), together("a.test/{:04}", n)),
    "other paths": lambda n: (together("a.test/a{:04}", n), together("a.test/b{:04}", n)),
    "edited": lambda n: (together("a{}.test", n), together("a{}.test", n - 1), EDIT),
    "many ingresses": lambda n: (together("a{}.test", n), apart("b{}.test", n)),
    "many beside restricted ones": lambda n: (together("a{}.test", n, allow_from=OFFICE), apart("b{}.test", n)),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_the_work_follows_the_number_of_routes(change):
    plan(*change(2))  # loads the modules
    assert calls(plan, *change(200)) <= 5 * calls(plan, *change(50))


def test_routes_without_conditions_share_one_audience(monkeypatch):
    monkeypatch.setattr(ways, "of_ingress", audiences := mock.Mock(wraps=ways.of_ingress))
    assert len(plan(*CHANGES["other hosts"](50))) == 50
    assert audiences.call_count == 2  # before and after


@pytest.mark.parametrize("others", [together, apart])
def test_one_more_route_only_glances_at_the_others_of_its_service(others):
    def work(count):
        stored = others("a{}.test", count)
        return calls(plan, stored, [ingress("new", "new.test")]) - calls(Indexed, stored)  # a coordinator has an index

    work(2)
    assert work(250) - work(50) <= 200 * 10


@pytest.mark.parametrize(("last", "level"), [([ingress("z", "z.test", allow_from=OFFICE)], "refusal"), ([], "note")])
def test_a_new_route_is_compared_with_the_last_route_of_its_service(last, level):
    stored = [*apart("a{}.test", 50), *last]
    assert [
        each.level for each in plan(stored, [ingress("new", "new.test", "next.test")]) if "Reach" in each.reason
    ] == [level, level]
