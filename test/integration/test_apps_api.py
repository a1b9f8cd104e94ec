"""Apps on a coordinator without nodes: a change is applied whole or not at all, and what leaves the source goes."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from pathlib import Path

import grpc
import pytest

from cloudless.api.v1 import app_pb2 as pb
from cloudless.api.v1 import (
    app_pb2_grpc,
    app_update_pb2,
    app_update_pb2_grpc,
    configmap_pb2_grpc,
    control_pb2,
    control_pb2_grpc,
    secret_pb2_grpc,
)
from cloudless.api.v1.secret_pb2 import CreateSecretRequest, DeleteSecretRequest
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.apps.core.members import resources_in
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, COMPOSE_UPLOAD
from cloudless.deploy.requests import app_request, workload_batches
from cloudless.manifest import Source, parse
from cloudless.resources.app.model import MEMBER_KINDS, REVISIONS_MAX
from cloudless.testing.coordinator import running_coordinator


def document(kind, name, body, labels="{}"):
    return f"---\napiVersion: cloudless.dev/v1\nkind: {kind}\nmetadata: {{name: {name}, labels: {labels}}}\n{body}\n"


def workload(name, image="web:1", more="", container="", labels="{}"):
    spec = f"spec: {{containers: [{{name: main, image: '{image}', {container}}}], {more}}}"
    return document("Workload", name, spec, labels)


def service(name, node_port=0):
    port = f"{{port: 80, nodePort: {node_port}}}" if node_port else "{port: 80}"
    return document("Service", name, f"spec: {{workload: {name}, ports: [{port}]}}")


def route(name, to):
    return document("Ingress", name, f"spec: {{rules: [{{host: {name}.example.com, service: {to}, port: 80}}]}}")


VOLUME = document("Volume", "data", "spec: {}")
SECRET = document("Secret", "login", "stringData: {password: hunter2}")
DB = workload(
    "db", "db:1", "volumes: [{name: data, persistent: {name: data}}]", "envFrom: [{secretRef: {name: login}}]"
)
SHOP = workload("web") + service("web", 8080) + DB + VOLUME + SECRET


def documents(text):
    parsed = parse([Source("app.yaml", text)], namespace="default")
    assert not parsed.problems
    return parsed.documents


class Apps:
    def __init__(self, coordinator, channel):
        self.coordinator, self.channel, self.stub = coordinator, channel, app_pb2_grpc.AppServiceStub(channel)

    @property
    def state(self):
        return self.coordinator.store.snapshot.state

    def names(self):
        found = resources_in(self.state, "default")
        return {f"{kind.lower()}/{name}" for kind, name in found if not name.startswith("app.")}

    def contents(self):
        return [name for _, name in resources_in(self.state, "default") if name.startswith("app.")]

    def image(self, name):
        return self.state.workloads["default", name].spec.containers[0].image

    async def apply(self, text, name="shop", *, stored=(), type="manifests", metadata=(), **fields):
        source = pb.AppSource(type=type, files={"app.yaml": text.encode()}, variables={"TOKEN": "s3cret"})
        request, uploads = app_request(name, "default", documents(text), source, stored=stored)
        assert not uploads
        request.MergeFrom(pb.ApplyAppRequest(**fields))
        return await self.stub.ApplyApp(request, metadata=metadata)

    async def get(self):
        return (await self.stub.GetApp(pb.GetAppRequest(name="shop"))).app


@pytest.fixture
async def apps(tmp_path: Path) -> AsyncIterator[Apps]:
    async with running_coordinator(tmp_path) as coordinator, coordinator.channel() as channel:
        yield Apps(coordinator, channel)


def changes(response):
    return {
        f"{each.kind.lower()}/{each.name}": each.changed for each in response.changes if each.changed != "unchanged"
    }


async def refusal(call):
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await call
    return f"{raised.value.details()} {raised.value.trailing_metadata()}"


async def test_an_app_is_one_entry_and_a_repeat_writes_nothing(apps):
    assert (await apps.apply(SHOP, dry_run=True)).app.history[0].number == 1
    assert not apps.names()
    first = await apps.apply(SHOP)
    assert (first.changed, set(changes(first).values())) == ("created", {"created"})
    stored = [getattr(each, "secret", each) for (_, name), each in resources_in(apps.state, "default").items()]
    assert {each.revision for each in stored} == {first.app.revision}
    assert sum(each.metadata.labels.get(APP) == "shop" for each in stored) == len(changes(first)) == 5
    assert b"hunter2" not in first.SerializeToString()
    assert b"s3cret" not in first.SerializeToString()
    again = await apps.apply(SHOP)
    assert (again.changed, changes(again), again.app.revision) == ("unchanged", {}, first.app.revision)
    assert (again.app.status.phase, again.app.status.workloads) == ("Progressing", 2)


async def test_a_refused_resource_changes_nothing_and_all_denials_are_named(apps):
    await apps.apply(SHOP)
    before = resources_in(apps.state, "default")
    host = "securityContext: {hostNetwork: true}"
    text = await refusal(
        apps.apply(workload("web", "web:2") + service("a") + workload("a", more=host) + workload("b", more=host))
    )
    assert "default/a is denied" in text
    assert "default/b is denied" in text
    assert resources_in(apps.state, "default").keys() == before.keys()
    assert (apps.image("web"), len((await apps.get()).history)) == ("web:1", 1)


async def test_what_leaves_the_source_goes_except_data(apps):
    await apps.apply(SHOP)
    renamed = await apps.apply(workload("front") + service("front", 8080))
    assert changes(renamed) == {
        **dict.fromkeys(["workload/web", "service/web", "workload/db", "secret/login"], "deleted"),
        **dict.fromkeys(["workload/front", "service/front"], "created"),
        "volume/data": "kept",
    }
    assert apps.names() == {"workload/front", "service/front", "volume/data"}


async def test_orphans_keep_what_they_use_but_a_removed_route_goes(apps):
    await apps.apply(SHOP + service("db") + route("shop", "web") + route("admin", "db"))
    kept = await apps.apply(workload("web") + service("web", 8080), keep_orphans=True)
    assert changes(kept) == {
        **dict.fromkeys(["workload/db", "service/db", "ingress/admin"], "orphaned"),
        "ingress/shop": "deleted",
        "volume/data": "kept",
    }
    assert "secret/login" in apps.names()
    assert [each.name for each in kept.app.status.orphans] == ["db"]
    assert "--remove-orphans" in await refusal(apps.apply(workload("a") + service("a", 8080), keep_orphans=True))


async def test_a_rollback_restores_services_that_a_partial_apply_left_alone(apps):
    await apps.apply(SHOP)
    others = [("Workload", "db"), ("Volume", "data"), ("Secret", "login"), ("Service", "web")]
    assert changes(await apps.apply(workload("web", "web:2"), stored=others)) == {"workload/web": "updated"}
    await apps.apply(workload("web", "web:3"))
    back = await apps.stub.RollbackApp(pb.RollbackAppRequest(name="shop", allow_wider=True))
    assert (back.app.history[-1].number, back.app.history[-1].cause) == (4, "rollback to 2")
    assert (apps.image("web"), apps.image("db")) == ("web:2", "db:1")
    content = (await apps.stub.GetAppContent(pb.GetAppContentRequest(name="shop", number=1))).content
    assert (content.source.files["app.yaml"].decode(), content.source.variables) == (SHOP, {"TOKEN": "s3cret"})
    assert "its revisions: 1, 2, 3, 4" in await refusal(
        apps.stub.RollbackApp(pb.RollbackAppRequest(name="shop", number=9))
    )


async def test_history_is_bounded_and_a_replaced_content_is_not_applied(apps):
    for number in range(REVISIONS_MAX + 2):
        history = (await apps.apply(workload("web", f"web:{number}"))).app.history
    assert sorted(each.content_secret for each in history) == apps.contents()
    assert len(history) == REVISIONS_MAX
    secrets, name = secret_pb2_grpc.SecretServiceStub(apps.channel), history[-2].content_secret
    await secrets.DeleteSecret(DeleteSecretRequest(name=name))
    await secrets.CreateSecret(CreateSecretRequest(metadata={"name": name}, data={"content": b"other"}))
    assert "was deleted or replaced" in await refusal(apps.stub.RollbackApp(pb.RollbackAppRequest(name="shop")))


async def test_resources_of_others_need_take_over_and_a_compose_project_is_adopted(apps):
    project = f"{{{COMPOSE_PROJECT}: shop}}"
    deployed = workload("web", labels=project) + workload("old", labels=project) + workload("cache")
    (batch,) = workload_batches(documents(deployed), dry_run=False)
    await control_pb2_grpc.WorkloadServiceStub(apps.channel).ApplyWorkloads(batch)
    assert "workload/cache in namespace default does not belong to app shop" in await refusal(
        apps.apply(workload("cache"))
    )
    adopted = await apps.apply(workload("web", labels=project), type="compose")
    assert changes(adopted) == {"workload/web": "updated", "workload/old": "deleted"}
    assert apps.state.workloads["default", "web"].generation == 1
    assert "workload/web in namespace default belongs to the Compose project 'shop'" in await refusal(
        apps.apply(workload("web"), "blog")
    )
    assert (await apps.apply(workload("web"), "blog", take_over=True)).warnings == [
        "workload/web belongs to the Compose project 'shop'; it is taken over"
    ]


async def test_down_keeps_data_and_a_volume_that_others_use_is_never_destroyed(apps):
    await apps.apply(SHOP + document("Volume", "cache", "spec: {}"))
    await apps.apply(workload("backup", more="replicas: 0, volumes: [{name: d, persistent: {name: data}}]"), "other")
    await apps.stub.DeleteApp(pb.DeleteAppRequest(name="shop", keep_record=True))
    assert apps.names() == {"volume/data", "volume/cache", "workload/backup"}
    assert (await apps.get()).status.phase == "Down"
    assert (await apps.apply(SHOP + document("Volume", "cache", "spec: {}"))).changed == "updated"
    assert changes(await apps.stub.DeleteApp(pb.DeleteAppRequest(name="shop", volumes=True)))["volume/data"] == "kept"
    assert apps.names() == {"volume/data", "workload/backup"}
    assert len(apps.contents()) == 1


async def test_a_retry_is_not_applied_twice(apps):
    retry = (("cloudless-request-id", "one"),)
    await apps.apply(workload("web"), metadata=retry)
    await apps.apply(workload("web", "web:2"))
    await apps.apply(workload("web"), metadata=retry)
    assert apps.image("web") == "web:2"
    assert "is at revision 2, not 1" in await refusal(apps.apply(workload("web"), expected_number=1))


async def test_an_app_can_own_every_member_kind(apps):
    root = Path(__file__).parents[1] / "unit/coordinator"
    kinds = [kind for kind in MEMBER_KINDS if kind != "Workload"]
    samples = [next(root.glob(f"*/{kind.lower()}/sample.yaml")).read_text().split("\n---")[0] for kind in kinds]
    samples += [each.replace("name: sample", "name: second") for each in samples if "kind: Bucket" in each]
    assert len(changes(await apps.apply("\n---\n".join(samples)))) == len(samples)
    stored = resources_in(apps.state, "default")
    assert stored["Bucket", "sample"].uid != stored["Bucket", "second"].uid
    await apps.stub.DeleteApp(pb.DeleteAppRequest(name="shop"))
    assert apps.names() == {"volume/sample", "bucket/sample", "bucket/second"}


async def test_large_uploads_are_sent_apart_and_kept_for_a_rollback(apps):
    async def apply(version):
        upload = document(
            "ConfigMap", version, f"spec: {{data: {{a: '{os.urandom(300_000).hex()}'}}}}", f"{{{COMPOSE_UPLOAD}: a}}"
        )
        text = upload + workload("web", more=f"volumes: [{{name: a, configMap: {{name: {version}}}}}]")
        request, (large,) = app_request("shop", "default", documents(text), pb.AppSource(type="compose"))
        assert "does not exist" in await refusal(apps.stub.ApplyApp(request))
        await configmap_pb2_grpc.ConfigMapServiceStub(apps.channel).PutConfigMap(large)
        await apps.stub.ApplyApp(request)

    await apply("one")
    await apply("two")
    await apps.stub.RollbackApp(pb.RollbackAppRequest(name="shop"))
    assert apps.names() == {"workload/web", "configmap/one", "configmap/two"}


async def test_only_an_apply_that_names_a_stopped_workload_starts_it(apps):
    await apps.apply(SHOP)
    stop = control_pb2.StopWorkloadsRequest(names=["web", "db"])
    await control_pb2_grpc.WorkloadServiceStub(apps.channel).StopWorkloads(stop)
    assert (await apps.apply(SHOP)).changed == "unchanged"
    assert changes(await apps.apply(SHOP, start=["web"])) == {"workload/web": "started"}
    assert [apps.state.workloads["default", name].stopped_by for name in ("web", "db")] == [(), ("user",)]
    assert len((await apps.get()).history) == 1
    assert "is no workload of the app" in await refusal(apps.apply(SHOP, start=["other"]))


async def test_update_settings_follow_the_source_and_others_stay(apps):
    updates = document("App", "shop", "spec: {updates: {schedule: '@daily'}}")
    assert (await apps.apply(SHOP + updates, type="compose")).app.spec.updates.schedule == "@daily"
    assert not (await apps.apply(SHOP, type="compose")).app.spec.HasField("updates")
    await apps.stub.PutApp(pb.PutAppRequest(metadata={"name": "shop"}, spec={"updates": {"keep": 5}}))
    assert (await apps.apply(SHOP + workload("more"), type="compose")).app.spec.updates.keep == 5


async def test_an_update_asks_the_policies_first_and_reports_what_it_cannot_check(apps):
    stub, request = app_update_pb2_grpc.AppUpdateServiceStub(apps.channel), app_update_pb2.UpdateAppRequest(name="shop")
    assert "AppNotFound" in await refusal(stub.UpdateApp(request))
    await apps.apply(SHOP)
    answer = await stub.UpdateApp(request)
    assert (answer.number, sorted(answer.state.unchecked)) == (0, ["db:1", "web:1"])
    assert "NoUpdate" in await refusal(stub.CancelAppUpdate(app_update_pb2.CancelAppUpdateRequest(name="shop")))
    assert "has had no update" in await refusal(stub.UndoAppUpdate(app_update_pb2.UndoAppUpdateRequest(name="shop")))
    (policy,) = documents(
        document("Policy", "no-db", "spec: {rules: [{name: db, effect: deny, images: {repositories: ['*db']}}]}")
    )
    await apps.coordinator.store.propose(PutPolicy(policy.metadata, policy.spec), actor="user/admin")
    assert "PolicyDenied" in await refusal(stub.UpdateApp(request))


async def test_a_merged_workload_goes_in_the_same_entry_although_orphans_stay(apps):
    await apps.apply(workload("vpn") + workload("torrent") + workload("old"))
    answer = await apps.apply(workload("vpn"), keep_orphans=True, merged=["torrent"])
    assert changes(answer) == {"workload/torrent": "deleted", "workload/old": "orphaned"}
