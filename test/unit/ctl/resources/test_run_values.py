"""Values from `--input`, `-f` and `--set`, and from the questions of a form."""

from __future__ import annotations

import io
import sys
from pathlib import Path
from typing import Any

import pytest

from cloudless.ctl.app import App
from cloudless.ctl.commands.task import form
from cloudless.ctl.resources.run import values
from cloudless.errors import InvalidArgument

SCHEMA = {
    "required": ["zip", "ok", "at"],
    "properties": {
        "at": {"required": ["floor"], "properties": {"floor": {"type": "integer", "minimum": 1}}},
        "note": {"type": "string", "title": "\x1b[2JNote"},
        "ok": {"type": "boolean"},
        "size": {"enum": ["1", "xl"], "default": "xl"},
        "zip": {"type": "string"},
    },
}


def build(**given: Any) -> Any:
    return values.build("the input", schema=lambda: SCHEMA, **given)


def test_set_changes_fields_and_follows_the_schema() -> None:
    sets = ["zip=100", "size=1", "at.floor=3", "a=007", "b=x=y,z", "c=[1]", 'd="1"', "e=", "f=NaN"]
    assert build(text='{"at": {"door": 2}}', sets=sets) == {
        "zip": "100",
        "size": "1",
        "at": {"door": 2, "floor": 3},
        "a": "007",
        "b": "x=y,z",
        "c": [1],
        "d": "1",
        "e": "",
        "f": "NaN",
    }


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("a.json", '\ufeff{\r\n\t"on": "no", "day": "2026-01-02", "n": 1.5, "city": "Åbo"}'.encode()),
        ("a.json", '{"on": "no", "day": "2026-01-02", "n": 15e-1, "city": "Åbo"}'.encode("utf-16")),
        ("a.yaml", "---\non: no\nday: 2026-01-02  # text\nn: 1.5\ncity: Åbo\n".encode()),
        ("a.yml", "{on: no, day: 2026-01-02, n: 1.5, city: Åbo}".encode()),
    ],
)
def test_value_files_are_read_in_common_encodings(tmp_path: Path, name: str, data: bytes) -> None:
    (tmp_path / name).write_bytes(data)
    assert build(file=str(tmp_path / name)) == {"on": "no", "day": "2026-01-02", "n": 1.5, "city": "Åbo"}


@pytest.mark.parametrize(
    ("name", "data", "message"),
    [
        ("a.json", b'{"a": 1,\n}', r"a.json:\d: this is not valid JSON"),
        ("a.json", b"// why\n{}", "remove the comment"),
        ("a.json", b"\n", "is empty"),
        ("a.json", b'{"a": 1, "a": 2}', "'a' appears twice"),
        ("a.txt", b"{'a': True}", "not valid JSON"),
        ("a.json", b"[" * 100_000, "nested too deeply"),
        ("a.yaml", b"a: 1\n---\na: 2", "a second document"),
        ("a.yaml", b"# nothing", "is empty"),
        ("a.yaml", b"a: 1\nb: \xc5bo", "a.yaml:2: the file is not UTF-8"),
        ("a.csv", b"a,b\n1,2", "neither JSON nor"),
        ("a.json", b" " * (values.FILE_BYTES_MAX + 1), "too large"),
    ],
    ids=lambda each: "" if isinstance(each, bytes) else each,
)
def test_ambiguous_value_file_is_rejected(tmp_path: Path, name: str, data: bytes, message: str) -> None:
    (tmp_path / name).write_bytes(data)
    with pytest.raises(InvalidArgument, match=message):
        build(file=str(tmp_path / name))


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"sets": ["a"]}, "NAME=VALUE"),
        ({"sets": ["a=1", "a.b=2"]}, "a is not an object"),
        ({"text": "[1]", "sets": ["a=1"]}, "needs an object"),
        ({"text": "1", "file": "a"}, "not both"),
        ({"file": "/"}, "cannot read /"),
    ],
)
def test_wrong_flags_are_explained(given: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        build(**given)


def test_a_form_asks_again_until_a_field_is_valid(monkeypatch: pytest.MonkeyPatch, capsys: Any) -> None:
    monkeypatch.setattr(sys, "stdin", io.StringIO("\n100\nmaybe\nY\n0\n2\n\n\n"))
    answer = form.ask(App(environment={}), form.fields(SCHEMA))
    assert answer == {"zip": "100", "ok": True, "at": {"floor": 2}, "size": "xl"}
    asked = capsys.readouterr().err
    assert [asked.count(f"{name} (") for name in ("zip", "ok", "at.floor", "note")] == [2, 2, 2, 1]
    assert "\x1b" not in asked
    with pytest.raises(EOFError):
        form.ask(App(environment={}), form.fields(SCHEMA))
