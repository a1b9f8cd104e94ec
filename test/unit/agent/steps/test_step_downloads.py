"""The files and large outputs that a node puts into a step's directory."""

import pytest

from cloudless.agent.runtime.step_variables import INPUT, INPUT_FILES, OUTPUT
from cloudless.agent.steps.downloads import StepInputs, place
from cloudless.agent.steps.outputs import read_large_output
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.values.large import Reference

RUN = "s3://data/w/1/"


class Objects(dict):
    def sizes(self, prefix):
        return {name: len(data) for name, data in self.items() if name.startswith(prefix)}

    def download(self, name):
        yield self[name]


@pytest.mark.parametrize(
    ("objects", "text", "reason"),
    [
        ({"a/../../x": b""}, "null", "InvalidFiles"),
        ({"a//x": b""}, "null", "InvalidFiles"),
        ({}, "null", "InputMissing"),
        ({"a/x": b""}, Reference("r", url="s3://data/w/2/out").text(), "InputMissing"),
        ({"a/x": b"{"}, Reference("r", url=RUN + "a/x").text(), "InputMissing"),
    ],
)
def test_a_step_does_not_start_with_wrong_or_missing_objects(tmp_path, objects, text, reason):
    with pytest.raises(InvalidArgument) as refused:
        place(Objects(objects), StepInputs(str(tmp_path), RUN, text, {"a": RUN + "a/"}))
    assert (refused.value.reason, [each.name for each in tmp_path.iterdir()]) == (reason, [INPUT_FILES])


def test_a_repeated_download_follows_no_link(tmp_path):
    inputs, mine = StepInputs(str(tmp_path), RUN, "1", {"a": RUN + "a/"}), tmp_path / INPUT_FILES / "a"
    (other := tmp_path / "other").mkdir()
    mine.mkdir(parents=True)
    (mine / "x").symlink_to(other / "x")
    (mine / "d").symlink_to(other)
    place(Objects({"a/x": b"new"}), inputs)
    with pytest.raises(NotADirectoryError):
        place(Objects({"a/d/x": b"new"}), inputs)
    assert ((mine / "x").read_text(), (tmp_path / INPUT).read_text(), list(other.iterdir())) == ("new", "1", [])


def test_a_large_output_is_checked_and_redacted(tmp_path):
    (tmp_path / OUTPUT).write_text('["my secret", 2]')
    assert read_large_output(tmp_path, lambda text: text.replace("secret", "*")) == (b'["my *",2]', 2)
    for text in ("[1,", "NaN", "[" * 100_000, "[" + "0," * 1_000_000 + "0]"):
        (tmp_path / OUTPUT).write_text(text)
        with pytest.raises(InvalidArgument):
            read_large_output(tmp_path, str)
