"""Pasted text reaches nothing of the machine that parses it."""

import pytest

from cloudless.console.pasted import Pasted, read

SERVICE = "name: shop\nservices:\n  web:\n    image: web:1\n"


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
    parsed, problems, warnings = read(Pasted(text), "default")
    assert problems or (not parsed.secrets and "CANARY" in str(warnings))
    assert "tweet" not in repr((parsed, problems))


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("", 0, "there is no manifest"),
        (SERVICE + "    env_file: .env\n", 5, "the variables that you enter"),
        (SERVICE + "    volumes: ['./nginx.conf:/etc/nginx.conf']\n", 5, "only the pasted text"),
        (SERVICE + "    volumes: ['./html:/html:ro']\n", 3, "needs files from your machine"),
        ("services:\n  web:\n    build: .\n", 3, "cannot build the image of web"),
        ("services:\n  db: {image: 'db:1', volumes: ['data:/data']}\nvolumes: {data: }\n", 0, "needs a name"),
        ("apiVersion: cloudless.dev/v1\nkind: Node\nmetadata: {name: n1, labels: {a: b}}\n", 1, "Node manifests"),
    ],
)
def test_what_only_the_cli_can_do_is_refused(text, line, message):
    (problem,) = read(Pasted(text), "default")[1]
    assert problem.line == line
    assert message in problem.message


def test_a_relative_directory_is_a_volume_and_the_env_file_has_the_typed_variables():
    variables = {"PASSWORD": "a $b 'c' \"d\" # e\nF=g", "EMPTY": ""}
    text = SERVICE + "    env_file: .env\n    volumes: ['./data:/data']\n"
    parsed, problems, _ = read(Pasted(text, variables=variables), "default")
    assert not problems
    (spec,) = (each.spec for each in parsed.manifests)
    assert {each.name: each.value for each in spec.containers[0].env} == variables
    assert [each.persistent.name for each in spec.volumes] == [
        each.metadata.name for each in parsed.others if each.kind.name == "Volume"
    ]
