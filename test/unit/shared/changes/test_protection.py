"""The three-way merge of the settings that protect data or restrict access."""

import pytest

from cloudless.changes import planner
from cloudless.changes.change import Change, Intent, Resource
from cloudless.core.spec import Metadata
from cloudless.manifest import Source, parse
from cloudless.resources.bucket.model import with_defaults
from cloudless.testing.planning import MemoryStore

APPLY, EDIT = Intent(from_files=True), Intent(is_edit=True)
ROLLBACK = Intent(app=Metadata("shop", "default"), is_rollback=True)
OFFSITE = "destination: {endpoint: 'https://s3.example', bucket: backups, secret: keys}"
DAILY = "snapshots: {schedule: '@daily'}"
BOTH = f"snapshots: {{schedule: '@daily', {OFFSITE}}}"
RULE = "rules: [{host: a.example, path: /admin, service: web, port: 80}]"
LOCKED = RULE + ", basicAuth: {secret: users}"


def resource(kind, spec, name="data"):
    metadata = f"{{name: {name}, labels: {{cloudless.dev/app: shop}}}}"
    parsed = parse(
        [Source("-", f"{{apiVersion: cloudless.dev/v1, kind: {kind}, metadata: {metadata}, spec: {{{spec}}}}}")]
    )
    assert not parsed.problems
    return Resource(kind, parsed.documents[0].metadata, parsed.documents[0].spec)


class Store(MemoryStore):
    def write(self, intent, *wanted, deleted=()):
        written = dict.fromkeys(deleted) | {each.key: planner.merged(self, each, intent) for each in wanted}
        findings = planner.plan(Change(self, written, intent))
        self.update(written)
        # These tests store routes without their services.
        return [each.reason for each in findings if each.level != "note" and each.reason != "RouteBroken"]


@pytest.mark.parametrize(
    ("kind", "writes", "result", "reasons"),
    [
        ("Volume", [(APPLY, ""), (EDIT, DAILY), (APPLY, ""), (APPLY, "")], DAILY, []),
        ("Volume", [(APPLY, DAILY), (EDIT, BOTH), (APPLY, DAILY)], BOTH, []),
        ("Volume", [(APPLY, BOTH), (APPLY, DAILY)], DAILY, ["ProtectionReduced"]),
        ("Volume", [(APPLY, ""), (EDIT, DAILY), (EDIT, "")], "", ["ProtectionReduced"]),
        ("Volume", [(APPLY, DAILY), (EDIT, ""), (EDIT, DAILY), (APPLY, "")], DAILY, []),
        ("Volume", [(APPLY, BOTH), (ROLLBACK, "snapshots: {schedule: '@yearly'}"), (ROLLBACK, "")], BOTH, []),
        ("Volume", [(APPLY, ""), (EDIT, "protection: none"), (APPLY, "")], "protection: none", []),
        ("Volume", [(APPLY, ""), (APPLY, "protection: none")], "protection: none", ["ProtectionReduced"]),
        # A failover cannot stand without its standby.
        (
            "Volume",
            [(APPLY, "standby: {}"), (EDIT, "standby: {}, failover: {after: 5m}"), (APPLY, "")],
            "",
            ["ProtectionReduced"],
        ),
        (
            "Volume",
            [(APPLY, DAILY), (APPLY, DAILY[:-1] + ", keep: 2}")],
            DAILY[:-1] + ", keep: 2}",
            ["ProtectionReduced"],
        ),
        (
            "Bucket",
            [(APPLY, ""), (EDIT, BOTH + ", versioning: enabled"), (APPLY, "")],
            BOTH + ", versioning: enabled",
            [],
        ),
        ("Ingress", [(APPLY, RULE), (EDIT, LOCKED), (APPLY, RULE)], LOCKED, []),
        ("Ingress", [(APPLY, LOCKED), (ROLLBACK, RULE)], LOCKED, []),
        ("Ingress", [(APPLY, LOCKED), (APPLY, RULE)], RULE, ["ReachWidened"]),
    ],
)
def test_only_the_source_that_set_a_protection_or_an_edit_removes_it(kind, writes, result, reasons):
    store = Store()
    found = [store.write(intent, resource(kind, spec)) for intent, spec in writes]
    assert (store[kind, "default", "data"].spec, found[-1]) == (resource(kind, result).spec, reasons)


def test_what_an_earlier_release_stored_is_kept_because_its_source_is_not_known():
    old = resource("Volume", BOTH)
    store = Store({old.key: old})
    assert (store.write(APPLY, resource("Volume", "")), store[old.key].spec) == ([], old.spec)


def test_the_unchanged_manifest_of_an_earlier_release_changes_and_reports_nothing():
    wanted = resource("Bucket", BOTH)
    store = Store({wanted.key: wanted._replace(spec=with_defaults(wanted.spec))})
    intent = Intent(app=Metadata("shop", "default"))
    assert planner.merged(store, wanted, intent) == wanted
    assert planner.plan(Change(store, {wanted.key: wanted}, intent)) == []


@pytest.mark.parametrize(
    ("other", "reasons"),
    [
        (RULE.replace("/admin", "/"), ["ReachWidened"]),
        (RULE.replace("a.ex", "b.ex"), ["ReachWidened"]),
        (LOCKED, []),
        (RULE.replace("a.ex", "b.ex").replace("web", "blog"), []),
    ],
)
def test_a_deleted_route_is_reported_if_an_open_one_gets_its_requests(other, reasons):
    old = resource("Ingress", LOCKED)
    assert Store({old.key: old}).write(APPLY, resource("Ingress", other, "other"), deleted=[old.key]) == reasons


@pytest.mark.parametrize(
    ("rule", "is_locked"),
    [
        (RULE.replace("/admin", "/admin/users"), True),
        (RULE.replace("a.ex", "c.ex"), True),
        (RULE.replace("/admin", "/shop"), False),
        (RULE.replace("a.ex", "c.ex").replace("web", "blog"), False),
        (RULE.replace("a.ex", "b.ex").replace("/admin", "/admin/users"), False),
    ],
)
def test_a_new_route_gets_what_was_set_by_hand_on_the_one_that_had_its_requests(rule, is_locked):
    store, deployment = Store(), Intent(app=Metadata("shop", "default"))
    store.write(deployment, resource("Ingress", RULE), resource("Ingress", RULE.replace("a.ex", "b.ex"), "open"))
    store.write(EDIT, resource("Ingress", LOCKED))
    store.write(deployment, resource("Ingress", rule, "new"))
    assert (store["Ingress", "default", "new"].spec.basic_auth is not None) == is_locked


@pytest.mark.parametrize("is_recorded", [False, True])
def test_a_new_route_does_not_get_what_the_files_set_on_another(is_recorded):
    store, deployment, old = Store(), Intent(app=Metadata("shop", "default")), resource("Ingress", LOCKED)
    store.write(deployment, old) if is_recorded else store.update({old.key: old})
    store.write(deployment, resource("Ingress", RULE.replace("/admin", "/admin/hook"), "new"))
    assert store["Ingress", "default", "new"].spec.basic_auth is None


def test_deleting_the_secret_of_a_backup_is_reported():
    secret, volume = Resource("Secret", Metadata("keys", "default"), ()), resource("Volume", BOTH)
    assert Store({secret.key: secret, volume.key: volume}).write(EDIT, deleted=[secret.key]) == ["ProtectionReduced"]
