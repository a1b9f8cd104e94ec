"""A Compose project as an app: the names of its resources, and its networks."""

from __future__ import annotations

import pytest

from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.manifest import Source, parse
from cloudless.manifest.workstation import Workstation
from cloudless.resources.app.updates import AppUpdatePolicy

SHOP = """
services:
  web:
    image: nginx
    container_name: front
    depends_on: [db]
    networks: [front, back]
    ports: ["8080:80"]
    configs: [site]
    labels: {traefik.http.routers.web.rule: "Host(`shop.example`)"}
  sidecar: {image: busybox, network_mode: "service:web"}
  cache: {image: redis, networks: [front]}
  db:
    image: postgres
    networks: {back: {aliases: [postgres]}}
    volumes: ["data:/data", /scratch, "./files:/files"]
    secrets: [password]
networks: {front: {}, back: {}}
volumes: {data: {}}
configs: {site: {content: hello}}
secrets: {password: {environment: PASSWORD}}
"""


def read(tmp_path, text, project="shop", **settings):
    workstation = Workstation(tmp_path, {"PASSWORD": "x"}, ComposeSettings(project_name=project, **settings))
    parsed = parse([Source("compose.yaml", text.encode())], workstation=workstation)
    assert not parsed.problems
    return parsed


def of(parsed, kind):
    return [each for each in parsed.documents if each.kind.name == kind]


def by_name(documents):
    return {each.metadata.name: each for each in documents}


def test_two_apps_of_one_file_share_no_resource_name(tmp_path):
    one, other = (read(tmp_path, SHOP, name, app=True) for name in ("shop", "my_blog"))
    assert set(by_name(one.manifests)) == {"shop-web", "shop-cache", "shop-db"}
    assert by_name(other.services)["my-blog-sidecar"].spec.workload == "my-blog-web"
    assert [each.workload for each in by_name(one.manifests)["shop-web"].spec.depends_on] == ["shop-db"]
    assert [rule.service for each in of(one, "Ingress") for rule in each.spec.rules] == ["shop-web"]
    assert not by_name(one.documents).keys() & by_name(other.documents).keys()


def test_adoption_changes_no_workload_and_no_volume(tmp_path):
    applied = read(tmp_path, SHOP)
    adopted = read(tmp_path, SHOP, app=True, adopted={name: name for name in by_name(applied.services)})
    assert {name: each.spec for name, each in by_name(adopted.manifests).items()} == {
        name: each.spec for name, each in by_name(applied.manifests).items()
    }
    assert of(adopted, "Volume") == of(applied, "Volume") == of(read(tmp_path, SHOP, app=True), "Volume") != []
    assert by_name(adopted.services).keys() == by_name(applied.services).keys()


def test_a_new_service_avoids_the_name_of_an_adopted_one(tmp_path):
    text = "services: {db: {image: a}, shop-db: {image: b}}"
    workloads = by_name(read(tmp_path, text, app=True, adopted={"shop-db": "shop-db"}).manifests)
    assert len(workloads) == 2
    assert workloads["shop-db"].spec.containers[0].image == "b"


def test_long_names_stay_distinct_and_leave_room_for_anonymous_volumes(tmp_path):
    text = "services: {one: {image: a, volumes: [/data]}, two: {image: a, volumes: [/data]}}"
    assert len(by_name(read(tmp_path, text, "p" * 70, app=True).manifests)) == 2


UPDATES = """
services: {web: {image: nginx, volumes: ["media:/a", "films:/b"]}}
volumes: {media: {}, films: {name: all_films}}
x-cloudless:
  updates: {schedule: "${WHEN:-@daily}", restoreData: true, settle: 5m, excludeVolumes: [media, films, other]}
"""


def test_update_settings_become_those_of_the_app_with_the_names_of_its_volumes(tmp_path):
    (app,) = (each for each in read(tmp_path, UPDATES, app=True).documents if each.kind.name == "App")
    excluded = ("shop-media", "all-films", "other")
    assert app.key[1] == "shop"
    assert app.spec.updates == AppUpdatePolicy("@daily", restore_data=True, exclude_volumes=excluded, settle_ms=300_000)
    assert ["only an app has updates" in each.message for each in read(tmp_path, UPDATES).warnings] == [True]


@pytest.mark.parametrize(
    "settings", ["{schedule: nightly}", "{restoreDta: true}", "{reportOnly: true}", "{keep: 99}", "[]"]
)
def test_bad_update_settings_are_refused_at_their_line(tmp_path, settings):
    text = f"services: {{web: {{image: nginx}}}}\nx-cloudless: {{updates: {settings}}}"
    workstation = Workstation(tmp_path, {}, ComposeSettings(project_name="shop", app=True))
    assert [each.line for each in parse([Source("compose.yaml", text.encode())], workstation=workstation).problems] == [
        2
    ]
