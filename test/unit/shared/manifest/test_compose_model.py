"""What a parsed Compose project reports about its inputs, and how a caller makes one of several projects an app."""

from __future__ import annotations

from pathlib import Path

from cloudless.manifest import Source, parse
from cloudless.manifest.workstation import Workstation


def test_only_the_variables_and_files_that_a_project_uses_are_recorded(tmp_path: Path) -> None:
    files = {".env": "TAG=${CHANNEL}\nSPARE=1", "web.env": "A=$INNER", "db.yaml": "services: {db: {image: 'db:$DB'}}"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    text = "include: [db.yaml]\nservices: {web: {image: 'web:$TAG', env_file: web.env, environment: [BARE, TOKEN=x]}}"
    used = {"CHANNEL": "beta", "INNER": "i", "DB": "16", "BARE": "b"}
    parsed = parse([Source("compose.yaml", text)], workstation=Workstation(tmp_path, {**used, "TOKEN": "private"}))
    (model,) = parsed.projects
    assert (parsed.problems, model.variables) == ((), {**used, "TAG": "beta"})
    assert {path.name: data.decode() for path, data in model.files.items()} == files


def test_each_project_is_an_app_or_not(tmp_path: Path) -> None:
    text = "name: %s\nservices: {db: {image: db}, %s-job: {image: job}}"
    sources = [Source(f"{name}.yaml", text % (name, name[0]), name) for name in ("shop", "wiki")]
    workstation = Workstation(tmp_path, app_names=lambda model: {"s-job": "s-job"} if model.name == "shop" else None)
    parsed = parse(sources, workstation=workstation)
    assert [each.metadata.name for each in parsed.manifests] == ["shop-db", "s-job", "db", "w-job"]
    assert [each.is_app for each in parsed.projects] == [True, False]
