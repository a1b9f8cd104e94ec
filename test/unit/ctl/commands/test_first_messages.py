"""What a new user reads: each warning of a Compose file names an action and comes once, and a refusal has one step."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

from cloudless.manifest.foreign import compose
from cloudless.testing.ctl import Ctl

SHOP = """
x-common: &common
  image: nginx
  logging: {driver: json-file, options: {max-size: 10m}}
  cpuset: "0"
services:
  web: {<<: *common, volumes: ["./uploads:/uploads", "./site:/site:ro"], user: "${UID}0:${GID}0"}
  api: {<<: *common, volumes: ["./cache:/cache", "./fonts:/fonts:ro"], isolation: hyperv}
  db: {image: postgres, logging: {driver: syslog}, environment: [PASSWORD=$PASSWORD]}
"""


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (directory := tmp_path / "shop").mkdir()
    monkeypatch.chdir(directory)
    return directory / "compose.yaml"


def told(ctl: Ctl, *flags: str) -> list[str]:
    outcome = ctl("compose", "up", "--dry-run", *flags)
    assert outcome.code == 0, outcome
    return [line for line in outcome.err.splitlines() if "compose.yaml" in line]


def test_each_kind_of_warning_has_one_line(ctl: Ctl, project: Path) -> None:
    project.write_text(SHOP)
    assert sorted(told(ctl)) == [
        "note: compose.yaml:7,8: uploads, cache become volumes on a node; `cloudlessctl cp` reads and writes them",
        "warning: compose.yaml:5: services.api.cpuset, services.web.cpuset: ignored: the container may run on every "
        "CPU of its node; limit it with cpus",
        "warning: compose.yaml:7,8: site, fonts are missing or empty, so empty directories are mounted; "
        "check the paths",
        "warning: compose.yaml:7,9: the variables GID, UID, PASSWORD are not set, so they are empty; "
        "set them in .env or your shell, or write $$ for a literal $",
        "warning: compose.yaml:9: services.db.logging: ignored: the node keeps and rotates the logs; "
        "to send them elsewhere, set the agent's log_shipping",
    ]


def test_verbose_shows_each_place_and_what_changes_nothing(ctl: Ctl, project: Path) -> None:
    project.write_text(SHOP)
    lines = told(ctl, "-v")
    assert len(lines) == len(set(lines)) == 13
    assert sum("only to Windows" in line or "services.web.logging" in line for line in lines) == 2


def test_a_writable_directory_is_no_warning(ctl: Ctl, project: Path) -> None:
    (project.parent / "conf").mkdir()
    (project.parent / "conf/app.ini").write_text("a=1")
    project.write_text("services: {web: {image: nginx, volumes: ['./conf:/conf']}}")
    (line,) = told(ctl)
    assert line.startswith("note: ")
    assert line.endswith("add x-cloudless: {settings: [/conf]} to the service")
    project.write_text("services: {web: {image: nginx, volumes: ['./conf:/conf'], x-cloudless: {settings: [/conf]}}}")
    (line,) = told(ctl)
    assert line.startswith("note: ")


def test_a_merged_line_hides_the_values_of_variables(ctl: Ctl, project: Path) -> None:
    ctl.environment["PLACE"] = "hunter2"
    project.write_text("services: {web: {image: nginx, volumes: ['./${PLACE}:/a:ro', './b:/b:ro']}}")
    (line,) = told(ctl)
    assert "${PLACE}" in line
    assert "hunter2" not in line


def test_every_warning_of_the_compose_reader_has_a_remedy() -> None:
    lacking = []
    for file in Path(compose.__file__).parent.rglob("*.py"):
        for call in ast.walk(ast.parse(file.read_text())):
            if isinstance(call, ast.Call) and isinstance(call.func, ast.Attribute) and call.func.attr == "warn":
                needed = 4 if ast.unparse(call.func.value).endswith("translation") else 3
                is_open = any(isinstance(each, ast.Starred) for each in call.args)
                if len(call.args) < needed and not is_open and "level" not in {each.arg for each in call.keywords}:
                    lacking.append(f"{file.name}:{call.lineno}")
    assert lacking == []


def test_a_required_variable_is_named_once(ctl: Ctl, project: Path) -> None:
    project.write_text("services:\n  a: {image: 'a:${TAG:?}'}\n  b: {image: 'b:${TAG:?}'}\n")
    outcome = ctl("compose", "up", "-d")
    assert (outcome.code, outcome.err.count("the variable TAG needs a value")) == (2, 1)


@pytest.mark.parametrize(
    ("words", "hint"),
    [
        ("machine add", "for example: cloudlessctl machine add "),
        ("backup restore-quorum", "for example: sudo cloudlessctl backup restore-quorum --data-dir /var/lib"),
        ("backup restore-volume a b", "`cloudlessctl get volumes -A` lists"),
        ("backup target s3://b --endpoint http://127.0.0.1:1 --credentials-file s3.env", "it needs the lines AWS_"),
        ("domain add blog blog.example.org --anyone", "`cloudlessctl get apps -A` lists"),
        ("volume failover", "for all volumes of a dead machine, run `cloudlessctl volume failover --node NODE`"),
    ],
)
@pytest.mark.usefixtures("project")
def test_a_refusal_has_its_cause_and_one_step(ctl: Ctl, words: str, hint: str) -> None:
    cause, step = ctl(*words.split()).err.splitlines()
    assert cause.startswith("error: ")
    assert step.startswith(f"hint: {hint}")


def test_a_missing_grant_is_one_line_with_one_command(ctl: Ctl, project: Path) -> None:
    ctl.control.add_node("nas")
    project.write_text("services: {tv: {image: plex, network_mode: host, volumes: ['/srv/media:/media:ro']}}")
    outcome = ctl("compose", "up", "-d")
    cause, step = outcome.err.splitlines()
    assert (outcome.code, cause) == (
        4,
        "error: service tv needs host access that has not been granted "
        "(policy deny-host-namespaces, rule host-namespaces)",
    )
    assert step.endswith("`cloudlessctl app grant shop -n default --node nas --host-path /srv/media:ro --host-network`")


def test_logs_of_an_apps_name_gives_the_command_for_the_app(ctl: Ctl, project: Path) -> None:
    project.write_text("services: {web: {image: nginx}, api: {image: nginx}}")
    ctl("compose", "up", "-d", "--wait-timeout", "1")
    assert ctl("logs", "shop").err.endswith("hint: for the whole app, run `cloudlessctl logs app/shop`\n")
