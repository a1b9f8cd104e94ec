"""Pasted text reaches nothing of the machine that parses it."""

import pytest

from cloudless.console.projects.diffs import differences
from cloudless.console.projects.pasted import Pasted, read

SERVICE = "name: shop\nservices:\n  web:\n    image: web:1\n"


def reading(text, files=None, **fields):
    given = {"compose.yaml": text, **(files or {})}
    return read(Pasted({name: each.encode() for name, each in given.items()}, **fields), "default")


@pytest.mark.parametrize(
    "text",
    [
        SERVICE + "    env_file: FILE\n",
        SERVICE + "    label_file: FILE\n",
        SERVICE + "    extends: {file: FILE, service: other}\n",
        SERVICE + "    volumes: ['..FILE:/in']\n",
        SERVICE + "    volumes: ['..DIRECTORY:/in']\n",
        SERVICE + "    secrets: [s]\nsecrets: {s: {file: FILE}}\n",
        SERVICE + "    configs: [c]\nconfigs: {c: {file: FILE}}\n",
        SERVICE + "    secrets: [s]\nsecrets: {s: {environment: CANARY}}\n",
        SERVICE + "    environment: {A: '${CANARY:?}'}\n",
        SERVICE + "include: [FILE]\n",
    ],
)
def test_a_file_or_variable_of_the_server_is_not_read(text, tmp_path, monkeypatch):
    monkeypatch.setenv("CANARY", "tweet")
    (tmp_path / "file").write_text("A=tweet\n")
    text = text.replace("FILE", str(tmp_path / "file")).replace("DIRECTORY", str(tmp_path))
    found = reading(text)
    assert found.problems or (not found.parsed.secrets and "CANARY" in str(found.warnings))
    assert "tweet" not in repr((found.parsed, found.problems))


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("", 0, "there is no manifest"),
        (SERVICE + "    env_file: .env\n", 5, "add the file"),
        (SERVICE + "    volumes: ['./nginx.conf:/etc/nginx.conf']\n", 5, "add the file"),
        (SERVICE + "    volumes: ['./html:/html:ro']\n", 3, "needs files from your machine"),
        ("name: a\nservices:\n  web:\n    build: .\n", 4, "cannot build the image of web"),
        ("services:\n  db: {image: 'db:1', volumes: ['data:/data']}\nvolumes: {data: }\n", 0, "needs a name"),
        ("apiVersion: cloudless.dev/v1\nkind: Node\nmetadata: {name: n1, labels: {a: b}}\n", 1, "Node manifests"),
    ],
)
def test_what_only_the_cli_can_do_is_refused(text, line, message):
    (problem,) = reading(text).problems
    assert problem.line == line
    assert message in problem.message


def test_a_small_data_directory_is_in_the_manifests_and_the_env_file_is_read():
    text = SERVICE + "    env_file: .env\n    volumes: ['./data:/data']\n"
    found = reading(text, {".env": "PASSWORD='a $b'", "data/app.db": "rows"})
    assert not found.problems
    (spec,) = (each.spec for each in found.parsed.manifests)
    assert {each.name: each.value for each in spec.containers[0].env} == {"PASSWORD": "a $b"}
    (volume,) = (each.persistent for each in spec.volumes if each.persistent)
    assert volume.copy_from
    assert volume.name in [each.metadata.name for each in found.parsed.others if each.kind.name == "Volume"]


@pytest.mark.parametrize("mount", ["./data:/data", "./data:/data:ro", ".:/app", "./data/big.db:/big.db"])
def test_a_mounted_directory_is_never_deployed_in_part(mount):
    found = reading(SERVICE + f"    volumes: ['{mount}']\n", {"data/small": "x"}, omitted=["data/big.db"])
    assert "cannot copy" in found.problems[0].message


def test_a_diff_has_the_changed_lines_and_is_bounded():
    def file(numbers):
        return {"a": "\n".join(map(str, numbers)).encode()}

    many = list(range(100_000))
    (one,) = differences(file(many), file([*many[:5000], "new", *many[5001:]]))
    assert one["lines"] == ["@@ line 4998", " 4997", " 4998", " 4999", "-5000", "+new", " 5001", " 5002", " 5003"]
    assert "not compared" in differences(file(many), file(reversed(many)))[0]["lines"][0]
    assert differences({}, file(many))[0]["lines"][-1] == "@@ the rest is not shown"
