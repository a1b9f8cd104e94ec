"""The inputs that `Client.map` takes, and those that it refuses before it calls the fabric."""

import datetime
import os
from pathlib import Path, PurePosixPath

import numpy as np
import pytest

from cloudless.batch import batch
from cloudless.client import Client
from cloudless.contexts import Context
from cloudless.errors import InvalidArgument


@pytest.fixture
def mapped(monkeypatch):
    """Returns what the batch is given."""
    monkeypatch.setattr(batch, "run", lambda _send, _namespace, given, *_, **__: given)
    monkeypatch.setattr(Context, "credentials", lambda _: None)
    with Client(Context("test", ("127.0.0.1:1",))) as client:
        yield lambda inputs, command=("echo",): client.map(inputs, command, on_result=print)


@pytest.mark.parametrize("arguments", [(len, ["a"]), (["a"], len)])
def test_a_function_is_pointed_to_dask(mapped, arguments):
    with pytest.raises(InvalidArgument, match=r"from cloudless\.dask import Cluster"):
        mapped(*arguments)


@pytest.mark.parametrize("value", [{"a": 1}, {1}, b"a", None, object(), len, np.arange(3), ("a", {"b": 1}), (["a"],)])
def test_an_input_that_would_become_its_repr_is_refused(mapped, value):
    with pytest.raises(InvalidArgument, match="an input is text or a path"):
        mapped(["fine", value])


def test_values_that_have_a_text_keep_it(mapped):
    inputs = ["a", Path("b"), 7, 0.5, np.int64(3), datetime.date(2026, 1, 2), PurePosixPath("c")]
    assert mapped(inputs) == ["a", Path("b"), "7", "0.5", "3", "2026-01-02", "c"]
    assert [each.rows for each in mapped([(1, Path("b"))])] == [(("1", "b"),)]


def test_an_entry_of_a_directory_is_its_file(mapped, tmp_path):
    (tmp_path / "a").touch()
    assert mapped(os.scandir(tmp_path)) == [tmp_path / "a"]


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_callback_that_would_never_be_awaited_is_refused(monkeypatch, is_wrapped):
    async def take(result):
        pass

    monkeypatch.setattr(batch, "run", lambda *_, observer, **__: is_wrapped and observer.result(None))
    monkeypatch.setattr(Context, "credentials", lambda _: None)
    with Client(Context("test", ("127.0.0.1:1",))) as client, pytest.raises(InvalidArgument, match="not awaited"):
        client.map(["a"], ["echo"], on_result=(lambda result: take(result)) if is_wrapped else take)
