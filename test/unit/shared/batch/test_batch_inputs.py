"""The inputs of a batch."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.batch.items.inputs import SlashedPath, inputs_of, lines_of
from cloudless.batch.model import MapOptions
from cloudless.batch.software import packages
from cloudless.errors import InvalidArgument


@pytest.fixture
def files(tmp_path, monkeypatch):
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")

    def write(texts):
        for name, text in texts.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_bytes(text if isinstance(text, bytes) else text.encode())

    return write


@pytest.mark.parametrize("codec", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", ["a\né b\n", "a\r\né b", "a\ré b\r\r", "a\r\r\né b\n \n"])
def test_lines_are_the_same_however_they_were_saved(text, codec):
    assert lines_of(text.encode(codec)) == ["a", "é b"]


def test_blank_lines_and_carriage_returns_inside_a_list_stay():
    assert lines_of(b"a\n\nb\rc\n") == ["a", "", "b\rc"]


def test_a_list_of_too_many_lines_is_refused_before_it_is_decoded():
    with pytest.raises(InvalidArgument, match="10,000,000 lines"):
        lines_of(b"\xff\n" * 10**7)


def test_a_directory_is_an_input_whose_result_holds_no_other(files):
    files({"d/a": "", "e/f/a": ""})
    found = inputs_of([Path("d"), Path("d/a"), SlashedPath("e/"), Path("e/f")])
    assert [(each.text, each.name) for each in found] == [("d", "d%2F"), ("d/a", "d/a"), ("e/", "e"), ("e/f", "e%2Ff")]


@pytest.mark.parametrize(("data", "cause"), [(b"a\n\xe9\n", "line 2 .* not UTF-8"), (b"a\0b\0", "NUL")])
def test_other_lines_are_refused_with_the_cause(data, cause):
    with pytest.raises(InvalidArgument, match=cause):
        lines_of(data)


@given(st.lists(st.text("aA./~2%\n -é", max_size=5) | st.just("x" * 300) | st.just("x" * 301), max_size=8))
def test_each_line_gets_a_directory_of_its_own(texts):
    names = [each.name for each in inputs_of(texts)]
    assert len({each.casefold() for each in names}) == len(texts)
    assert all("/" not in each and each[0] != "." and len(each.encode()) < 255 for each in names)


def test_a_file_keeps_its_path_inside_the_items_directory(files, tmp_path):
    files({"d/a": "", "../b": "", "-n": ""})
    given = [Path("d/a"), Path("./d/../d/a"), tmp_path / "here/d/a", Path("../b"), Path("-n")]
    assert [(each.text, each.name) for each in inputs_of(given)] == [("d/a", "d/a"), ("b", "b"), ("./-n", "-n")]
    for wrong, cause in (("/dev/null", "neither a regular file"), ("*.jpg", "cannot read")):
        with pytest.raises(InvalidArgument, match=cause):
            inputs_of([Path(wrong)])


def test_inline_metadata_comes_before_a_requirements_file_and_an_image_has_its_own_packages(files):
    inline = b'\xef\xbb\xbf# /// script\r\n# dependencies = [\r\n#   "a<2", "b",\r\n# ]\r\n# ///\r\n'
    files({"inline.py": inline, "plain.py": "", "requirements.txt": "c\n"})

    def required(script, **options):
        found = packages.requirements_of(Path(script), MapOptions(**options))
        return found and found.text

    assert (required("inline.py"), required("plain.py")) == (b"a<2\nb", b"c\n")
    assert (required("plain.py", image="mine:1"), required("plain.py", requirements=False)) == (None, None)
    assert required("plain.py", image="python:3.12-slim") == b"c\n"
