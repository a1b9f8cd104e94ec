"""Compose projects on disk: they load as in Compose v2, whose `config` command is the reference."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.manifest import Source, parse
from cloudless.manifest.foreign.compose import fields as compose_fields
from cloudless.manifest.foreign.compose.storage import uploads as compose_uploads
from cloudless.manifest.foreign.field_table import Treatment, reachable
from cloudless.manifest.workstation import Workstation
from cloudless.testing.compose_reference import differences, reference_config, require_compose, uploaded_files


@pytest.fixture
def home(tmp_path: Path) -> Path:
    return tmp_path / "My.Shop"


def write(home, files):
    for name, content in files.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        (home / name).chmod(0o644)


def read(home, files, *names, environment=None, **settings):
    write(home, files)
    sources = [Source(name, (home / name).read_bytes()) for name in names or ["compose.yaml"]]
    return parse(sources, workstation=Workstation(home, environment or {}, ComposeSettings(**settings)))


def texts(problems):
    return "\n".join(map(str, problems))


VARIABLES = {
    "compose.yaml": r"""
x-common: &common {image: "registry.example/app:${TAG:?}", environment: {FROM_ANCHOR: yes}}
services:
  web:
    <<: *common
    command: serve --title "a b" 'c "d"' e\ f "" $$HOME ${FLAG:+--flag} && never
    entrypoint: [/entry, "${EMPTY:-default}", "${EMPTY-unused}", "${UNSET:-${TAG:-x}-{y}}"]
    env_file: [first.env, {path: absent.env, required: false}, second.env]
    environment:
      OVERRIDDEN: from the file
      SHELL_ONLY:
      FROM_DOTENV:
      NOT_SET:
      PROJECT: $COMPOSE_PROJECT_NAME
      ALTERNATIVE: "${EMPTY+set}${EMPTY:+filled}${UNSET+no} $ 5 $1"
      NUMBERS: 1.10
      OCTAL: 022
      SWITCH: True
    ports:
      - "${PORT}:80"
      - 127.0.0.1:5353:53/udp
      - 9000-9002:7000-7002
      - 9100-9110:81
      - 82
      - {target: 443, published: "8443", host_ip: 192.0.2.7}
  plain: {<<: *common, entrypoint: "", command: [run]}
""",
    ".env": "TAG=1.2\nPORT=1\nEMPTY=\nexport FLAG = on # comment\nFROM_DOTENV: '${TAG}'\n",
    "first.env": (
        '\ufeff# comment\r\nA=1\r\nB="two\nlines\\t${A} \\$A \\"q\\""\nC=\'it\\\'s $A \\n\' # comment\n'
        "D=a#b  c #d\nOVERRIDDEN=no\nTAG\nNOT_SET=1\nE=${TAG}-${A}\n"
    ),
    "second.env": "A=2\nF=${D}\n2FA.x-y=z",
}
OVERRIDES = {
    "compose.yaml": """
name: shop
services:
  web:
    image: web:1
    command: [a, b]
    environment: {A: 1, B: 2, GONE: 3}
    ports: ["80:80"]
    volumes: ["data:/data", /cache, "./site:/site:ro"]
    tmpfs: /run
  db: {image: "db:1", ports: ["5432:5432"], environment: {A: b}}
  cron: {image: "cron:1", environment: [A=1, B=2]}
  old: {image: "old:1"}
  debug: {image: "debug:1", profiles: [debug]}
  tools: {image: "tools:1", profiles: [tools]}
volumes: {data: , other: {name: Kept_Name}}
""",
    "deploy/prod.yaml": """
services:
  web:
    image: web:2
    command: c
    environment: {B: 3, GONE: !reset null}
    ports: ["443:443", "80:80"]
    volumes: ["other:/data:ro", "./site/css/a.css:/a.css:ro"]
    tmpfs: [/tmp]
  db: {ports: !override ["127.0.0.1:5432:5432"], environment: !reset {}}
  cron: {environment: {B: 3, C: 4}}
  old: !reset null
""",
    "site/index.html": "hello",
    "site/css/a.css": "a {}",
    "site/logo name.png": b"\x89PNG\0\xff",
}
REUSE = {
    "compose.yaml": """
include:
  - queue/compose.yaml
  - {path: [cache/a.yaml, cache/b.yaml], env_file: cache/custom.env}
services:
  web:
    extends: {file: shared/base.yaml, service: app}
    environment: {OWN: 1}
    secrets: [key, {source: token, target: api}]
    configs: [{source: banner, target: /etc/banner}, {source: rules, target: /etc/rules}]
  worker: {extends: web, command: work, depends_on: [queue]}
secrets: {key: {file: ./key.txt}, token: {environment: SHELL_ONLY}}
configs: {banner: {content: "hello ${SHELL_ONLY}"}, rules: {file: shared/rules.conf}}
""",
    "key.txt": "k\n",
    "shared/base.yaml": """
services:
  root: {image: "app:1", env_file: app.env, volumes: ["./rules.conf:/rules.conf:ro"]}
  app: {extends: root, command: serve, environment: [OWN=0, BASE=1]}
""",
    "shared/app.env": "FROM_BASE=1",
    "shared/rules.conf": "rule",
    "queue/compose.yaml": "services: {queue: {image: 'queue:${TAG}', volumes: ['./q.conf:/q.conf:ro', '/srv/q:/q']}}",
    "queue/.env": "TAG=7",
    "queue/q.conf": "q",
    "cache/a.yaml": "services: {cache: {image: 'cache:${TAG}'}}",
    "cache/b.yaml": "services: {cache: {command: [--small]}}",
    "cache/custom.env": "TAG=8",
}


@pytest.mark.parametrize(
    ("files", "names", "flags", "settings"),
    [
        (VARIABLES, ["compose.yaml"], [], {}),
        (
            VARIABLES | {"a.env": "TAG=a\nEMPTY=", "b.env": "TAG=${TAG}b"},
            ["compose.yaml"],
            ["--env-file=a.env", "--env-file=b.env", "--project-name=other"],
            {"env_files": ("a.env", "b.env"), "project_name": "other"},
        ),
        (OVERRIDES, ["compose.yaml", "deploy/prod.yaml"], ["--profile=debug"], {"profiles": ("debug",)}),
        (OVERRIDES | {".env": "COMPOSE_PROFILES=tools,debug\nCOMPOSE_PROJECT_NAME=mine"}, ["compose.yaml"], [], {}),
        (
            OVERRIDES | {"deploy/all.yaml": OVERRIDES["compose.yaml"]},
            ["deploy/all.yaml"],
            ["--project-directory=."],
            {"project_directory": "."},
        ),
        (REUSE, ["compose.yaml"], [], {}),
    ],
    ids=["variables", "env files", "overrides", "COMPOSE variables", "project directory", "extends and include"],
)
def test_a_project_agrees_with_compose(home, files, names, flags, settings):
    environment = {"HOME": str(home), "PORT": "8080", "SHELL_ONLY": "from the shell"}
    parsed = read(home, files, *names, environment=environment, **settings)
    assert texts(parsed.problems) == ""
    config = reference_config(home, [*flags, *(f"--file={name}" for name in names)], environment)
    assert differences(parsed, config) == []
    assert {each.metadata.labels["com.docker.compose.project"] for each in parsed.manifests} == {config["name"]}


def test_the_comparison_finds_each_kind_of_difference(home):
    write(home, OVERRIDES)
    config = reference_config(home, [], {})
    edited = OVERRIDES["compose.yaml"]
    for old, new in (("web:1", "web:3"), ("a, b", "a"), ("B: 2", "B: 5"), ("80:80", "81:80"), ("data:/", "other:/")):
        edited = edited.replace(old, new)
    found = differences(read(home, {"compose.yaml": edited}), config)
    assert [each.split()[1] for each in found] == ["image:", "command:", "environment:", "ports:", "the"]


def test_no_field_of_the_specification_is_missing_from_the_table():
    """Compose's binary has the specification's JSON schema."""
    binary = require_compose().read_bytes()
    middle = binary.index(b'"title": "Compose Specification"')
    start = binary.rindex(b"{", 0, middle)
    schema, _ = json.JSONDecoder().raw_decode(binary[start : start + 2**20].decode(errors="replace"))
    seen = []

    def check(node, table, path):
        if "$ref" in node:
            _, section, name = node["$ref"].split("/")
            node = schema[section][name]
        named = (each for key, each in node.get("patternProperties", {}).items() if key != "^x-")
        for each in (*node.get("oneOf", ()), *named, *([node["items"]] if "items" in node else ())):
            check(each, table, path)
        for key, below in node.get("properties", {}).items():
            assert table is not None, f"{path} has no table"
            assert key in table.fields, f"{path}.{key} is missing"
            seen.append(key)
            if table.fields[key].treatment is Treatment.HONOURED:
                check(below, table.fields[key].of, f"{path}.{key}")

    check(schema, compose_fields.PROJECT, "")
    assert len(seen) > 200


def test_the_translator_names_each_honoured_field():
    directory = Path(compose_fields.__file__).parent
    modules = [each for each in directory.rglob("*.py") if not each.name.startswith("traefik_")]
    code = "".join(each.read_text() for each in modules if each.name != "fields.py")
    words = {*re.findall(r'"([\w-]+)"', code), "cap_add", "cap_drop"}
    for table in reachable(compose_fields.ROOTS):
        honoured = {
            key for key, each in table.fields.items() if each.treatment is Treatment.HONOURED and not each.unless
        }
        assert honoured - words == set(), table.name


@pytest.mark.parametrize(
    ("files", "wanted"),
    [
        (
            {"b.yaml": "services:\n  web:\n    cap_add:\n      - FLY"},
            "b.yaml:4: services.web.cap_add[0]: 'FLY' is not a capability",
        ),
        (
            {"b.yaml": "include: [sub/c.yaml]", "sub/c.yaml": "services:\n  db:\n    image: a\n    working_dir: x"},
            "sub/c.yaml:4: services.db.working_dir: 'x' is not absolute",
        ),
        (
            {"b.yaml": "services: {web: {env_file: a.env}}", "a.env": "A=1\nB='hunter2"},
            "a.env:2: the value has no closing '",
        ),
        ({"b.yaml": "services: {web: {env_file: a.env}}"}, "b.yaml:1: services.web.env_file: a.env does not exist"),
        ({".env": "A=1\rB=hunter2\r"}, ".env:1: its lines end with a carriage return alone"),
        ({".env": "\nmy hunter2=1"}, ".env:2: this is not NAME=VALUE"),
        ({"b.yaml": "services: {web: {user: '${WHO:?name one}'}}"}, "user: the variable WHO needs a value: name one"),
        ({"b.yaml": "services: {web: {user: '${ WHO}'}}"}, "services.web.user: ${ does not start a valid variable"),
        ({"b.yaml": "services: {web: {working_dir: 'a/$SECRET'}}"}, "working_dir: 'a/$SECRET' is not absolute"),
        ({"b.yaml": "services: {web: {cap_add: [$SECRET]}}"}, "cap_add[0]: '$SECRET' is not a capability"),
        ({"b.yaml": "services: {web: {env_file: $SECRET}}"}, "env_file: ${SECRET} does not exist"),
        ({"b.yaml": "services: {web: {image: 'a:$TAG'}}"}, "(TAG is not set)"),
        ({"b.yaml": "include: [b.yaml]"}, "b.yaml:1: include[0]: the file includes itself"),
        ({"b.yaml": "include: ['oci://example.com/app']"}, "remote Compose files are not fetched"),
        ({"b.yaml": "services: {a: {extends: b}, b: {extends: a}}"}, "services.b.extends: the service extends itself"),
        ({"b.yaml": "services: {a: {extends: {file: b.yaml, service: a}}}"}, "the service extends itself"),
        ({".env": "A=xx\n" + "A=$A$A\n" * 40}, "its variables add more than 1 MiB"),
        ({"b.yaml": "services: {web: {user: '" + "${A:-" * 40 + "}" * 40 + "'}}"}, "nested deeper than 32 levels"),
        (
            {f"{'b' * n}.yaml": f"include: [{'b' * n}b.yaml, {'b' * n}b.yaml]" for n in range(1, 21)},
            "the project loads more than 500 files",
        ),
    ],
)
def test_a_problem_names_its_file_line_and_field_but_no_value(home, files, wanted):
    files = {"a.yaml": "services:\n  web: {image: a, cap_add: [CHOWN]}", "b.yaml": "services: {}"} | files
    found = texts(read(home, files, "a.yaml", "b.yaml", environment={"SECRET": "hunter2"}).problems)
    assert wanted in found
    assert "hunter2" not in found.lower()


def test_files_with_different_names_and_services_are_separate_projects(home):
    files = {"a.yaml": "name: a\nservices: {one: {image: i}}", "b.yaml": "name: b\nservices: {two: {image: i}}"}
    found = [each.metadata.labels["com.docker.compose.project"] for each in read(home, files, *files).manifests]
    assert found == ["a", "b"]


def test_projects_with_names_in_another_script_have_their_own_volumes(home):
    text = "name: %s\nservices: {db: {image: a, volumes: ['data:/data']}}\nvolumes: {data: }"
    first, second = (read(home, {"compose.yaml": text % name}).manifests[0].spec.volumes for name in ("商店", "вики"))
    assert first != second


def test_a_raw_env_file_and_a_label_file(home):
    compose = "services: {web: {image: a, env_file: [{path: e, format: raw}], label_file: l, labels: [b=3]}}"
    (web,) = read(home, {"compose.yaml": compose, "e": '# c\nA="$x" #y\r\n', "l": "a=1\nb=2"}).manifests
    assert [(each.name, each.value) for each in web.spec.containers[0].env] == [("A", '"$x" #y')]
    assert (web.metadata.annotations["a"], web.metadata.annotations["b"]) == ("1", "3")


def binds(home, files, *mounts, more=""):
    compose = f"services:\n  web: {{image: a, volumes: {json.dumps(mounts)}}}\n  {more}"
    parsed = read(home, {"compose.yaml": compose, **files}, environment={"HOME": str(home.parent)})
    assert texts(parsed.problems) == ""
    spec = parsed.manifests[0].spec
    volumes = {each.name: each for each in spec.volumes}
    return parsed, volumes, [volumes[mount.name] for mount in spec.containers[0].volume_mounts]


def test_keys_are_uploaded_as_secrets_and_modes_are_kept(home):
    files = {"c/run.sh": "#!/bin/sh", "c/tls/site.pem": "BEGIN PRIVATE KEY", "c/own": "1", "c/db_password": "2"}
    write(home, files | {"outside": "3"})
    (home / "c/run.sh").chmod(0o755)
    (home / "c/own").chmod(0o600)
    (home / "c/link").symlink_to("../outside")
    parsed, _, (volume,) = binds(home, {}, "./c:/c:ro")
    (public,), (private,) = volume.projected.config_maps, volume.projected.secrets
    assert {each.path: each.mode for each in public.items} == {"run.sh": 0o755}
    assert {each.path: each.mode for each in private.items} == {
        "tls/site.pem": 0o644,
        "own": 0o600,
        "db_password": 0o644,
    }
    assert "c/link is left out" in texts(parsed.warnings)


@pytest.mark.parametrize("mount", ["./c:/c:ro", "./c:/c", "./c/a.conf:/a.conf"])
def test_a_change_of_an_uploaded_file_changes_the_workload(home, mount):
    specs = [binds(home, {"c/a.conf": text, "c/a.key": text}, mount)[0].manifests[0].spec for text in "112"]
    assert specs[0] == specs[1] != specs[2]


def test_a_workload_rolls_on_a_changed_secret_file_and_reveals_nothing_of_it(home):
    first, second = (binds(home, {"c/a.key": text}, "./c/a.key:/a.key")[0].manifests[0].spec for text in "12")
    assert first == second
    assert first.rollout.restart_on_secret_change


def test_a_writable_directory_is_the_same_volume_whatever_it_holds(home):
    missing, _, (first,) = binds(home, {}, "./data:/data")
    assert first.persistent.name == "myshop-data-9d579b", "existing volumes are found by this name"
    assert f"compose.yaml:2: services.web.volumes[0]: data becomes volume/{first.persistent.name}" in texts(
        missing.warnings
    )
    small, volumes, (second,) = binds(home, {"data/a/b.txt": "seed"}, "${PWD}/data/:/data")
    assert uploaded_files(small, volumes[second.persistent.copy_from]) == {"a/b.txt": b"seed"}
    large, _, (third,) = binds(home, {"data/big": bytes(compose_uploads.BYTES_MAX)}, "./data:/data")
    (upload,) = large.uploads
    assert (upload.namespace, upload.directory, third.persistent.copy_from) == ("default", home / "data", "")
    assert first.persistent.name == second.persistent.name == third.persistent.name == upload.volume


def test_a_reader_sees_what_another_service_writes_even_in_another_profile(home):
    writer = "certbot: {image: a, profiles: [renew], volumes: ['./certs:/etc/certs', '.:/src']}"
    parsed, _, (whole, part, own) = binds(
        home, {"site/a": "1"}, "./certs:/a:ro", "./certs/live:/b:ro", "./site:/c:ro", more=writer
    )
    assert whole.persistent.name == part.persistent.name
    assert [each.sub_path for each in parsed.manifests[0].spec.containers[0].volume_mounts] == ["", "live", ""]
    assert own.projected is not None


def test_a_writable_file_is_in_a_volume(home):
    files = {"app.sqlite": "x", "app.ini": "y", "read.ini": "z"}
    _, _, (database, settings, read_only) = binds(home, files, "./app.sqlite:/a", "./app.ini:/b", "./read.ini:/c:ro")
    assert database.persistent.copy_from
    assert settings.persistent.copy_from
    assert read_only.projected is not None


def test_a_missing_secret_makes_its_users_wait(home):
    compose = "services: {db: {image: a, secrets: [pw]}}\nsecrets: {pw: {file: pw.txt}}"
    without = read(home, {"compose.yaml": compose})
    assert "secrets.pw.file: pw.txt does not exist, so the services that use it wait" in texts(without.warnings)
    (secret,) = read(home, {"pw.txt": "hunter2"}).secrets
    assert (without.secrets, without.manifests[0].spec.volumes[0].secret.name) == ((), secret.metadata.name)


def test_a_build_is_described_without_reading_its_context(home):
    compose = """
services:
  web: {build: ./web}
  api:
    image: example.com/api:1
    platform: linux/arm64
    build: {context: src, dockerfile: ../Api, target: prod, args: [A=1, TOKEN, UNSET], no_cache: true, secrets: [s]}
secrets: {s: {environment: TOKEN}}
"""
    parsed = read(home, {"compose.yaml": compose}, environment={"TOKEN": "t"})
    web, api = parsed.builds
    assert (web.at, web.image, web.context) == (
        "compose.yaml:3",
        "cloudless.local/myshop-web:latest",
        str(home / "web"),
    )
    assert (api.dockerfile, api.args, api.may_pull) == (str(home / "Api"), {"A": "1", "TOKEN": "t"}, True)
    assert api.options == ("--target=prod", "--no-cache", "--platform=linux/arm64", "--secret=id=s,env=TOKEN")
    containers = [each.spec.containers[0] for each in parsed.manifests]
    assert [(each.image, each.image_pull_policy) for each in containers] == [
        (web.image, "Never"),
        (api.image, "IfNotPresent"),
    ]
