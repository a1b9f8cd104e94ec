"""Compose's variables, env files and fields on arbitrary input: a result or a described error, and nothing else."""

from __future__ import annotations

import contextlib
import json

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.manifest import Source, parse
from cloudless.manifest.foreign.compose import fields as compose_fields
from cloudless.manifest.foreign.compose.container import split_words
from cloudless.manifest.foreign.compose.files.dotenv import DotenvError, parse_dotenv
from cloudless.manifest.foreign.compose.files.variables import InterpolationError, interpolate
from cloudless.manifest.foreign.field_table import Table

SETTINGS = settings(max_examples=500, deadline=None, suppress_health_check=list(HealthCheck))
VARIABLES = {"A": "${A}", "E": ""}
PIECES = st.sampled_from([*"$${}}AEU=:-+?'\"\\# \n\r\0`()>é", "${A", "${U:-", "export ", "\\0777"])
TEXTS = st.lists(PIECES, max_size=30).map("".join) | st.text(max_size=20)
WORDS = st.sampled_from(
    ["", "a", "b", "0", "-1", "1e99", "1s", "1g", "all", "host", "none", "true", "/a", "/a:/b", "a:/b", "a=b", "80:80",
     "service:b", "container:", "volume", "bind", "tmpfs", "global", "CMD", "service_healthy", "9" * 30, "²"]
)  # fmt: skip
SCALARS = WORDS | st.none() | st.booleans() | st.integers(-2, 70_000)


@SETTINGS
@given(TEXTS)
def test_interpolation_and_words(text: str) -> None:
    with contextlib.suppress(InterpolationError):
        interpolate(text, VARIABLES.get)
    with contextlib.suppress(ValueError):
        split_words(text)
    assert interpolate(text.replace("$", "$$"), VARIABLES.get) == text


@SETTINGS
@given(TEXTS.map(str.encode) | st.binary(max_size=30), st.booleans())
def test_env_files(data: bytes, raw: bool) -> None:
    try:
        lines = [line for _, line in parse_dotenv(data, VARIABLES.get, raw=raw).values()]
    except DotenvError as error:
        lines = [error.line]
    assert all(1 <= line <= data.count(b"\n") + 1 for line in lines)


@SETTINGS
@given(TEXTS)
def test_a_quoted_value_is_read_back(value: str) -> None:
    quoted = value.replace("\\", "\\\\").replace('"', '\\"').replace("$", "\\$").replace("\r", "\\r")
    assert parse_dotenv(f'V="{quoted}"'.encode(), VARIABLES.get) == {"V": (value, 1)}


@st.composite
def values(draw: st.DrawFn, table: Table | None) -> object:
    """Mostly the fields of `table`, in any shape."""
    if table is None:
        return draw(SCALARS | st.lists(SCALARS, max_size=2) | st.dictionaries(WORDS, SCALARS, max_size=2))
    keys = draw(st.lists(st.sampled_from(sorted(table.fields)), max_size=4))
    found = {}
    for key in keys:
        inner = draw(values(table.fields[key].of if draw(st.integers(0, 3)) else None))
        found[key] = draw(st.sampled_from([inner, [inner], {"a": inner}])) if table.fields[key].of else inner
    return found


@SETTINGS
@given(
    st.lists(values(compose_fields.SERVICE), min_size=3, max_size=3),
    st.tuples(*map(values, (compose_fields.VOLUME, compose_fields.NETWORK, compose_fields.CONFIG))),
)
def test_any_value_in_any_field(services: list[dict[str, object]], definitions: tuple[object, ...]) -> None:
    uses = {"image": "i", "volumes": ["a:/v"], "networks": ["a"], "configs": ["a"]}
    project = {key: {"a": each} for key, each in zip(("volumes", "networks", "configs"), definitions, strict=True)}
    project["services"] = {"a": uses | services[0], "b": {"image": "i"} | services[1]}
    override = {"services": {"a": services[2]}}
    parsed = parse([Source("a.yaml", json.dumps(project)), Source("b.yaml", json.dumps(override))])
    for problem in (*parsed.problems, *parsed.warnings):
        assert problem.file in ("a.yaml", "b.yaml")
        assert not problem.path.startswith(("spec", "metadata"))
