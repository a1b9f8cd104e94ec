"""The client on the system that runs this test. The workflows also run this directory on macOS and Windows, without
the suite's conftest.py, which needs Linux."""

import asyncio
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from cloudless.batch.files import paths
from cloudless.batch.files.payload import payload_of
from cloudless.batch.model import MapOptions
from cloudless.contexts import Context, Contexts, load
from cloudless.errors import InvalidArgument


@pytest.fixture
def here(tmp_path, monkeypatch):
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    return Path.cwd()


def test_a_script_in_the_image_is_left_alone(here):
    sent = payload_of(["python", "/app/x.py"], MapOptions(image="tools:1"))
    assert (sent.command, sent.tree.files) == (("python", "/app/x.py"), {})


@pytest.mark.skipif(os.name != "nt", reason="elsewhere such a path is absolute")
def test_a_path_without_a_drive_is_the_nodes_also_if_this_drive_has_it(here):
    (here / "x.py").touch()
    script = (here / "x.py").as_posix().removeprefix(here.drive)
    sent = payload_of(["python", script, f"--out={script}"], MapOptions(image="tools:1"))
    assert (sent.command, sent.tree.files) == (("python", script, f"--out={script}"), {})


def test_a_script_of_this_computer_goes_along_with_its_module(here):
    (here / "x.py").write_text("import y")
    (here / "y.py").touch()
    for word in ("x.py", str(here / "x.py")):
        sent = payload_of(["python", word], MapOptions(image="tools:1"))
        assert sorted(Path(path).name for path in sent.tree.files.values()) == ["x.py", "y.py"]
        assert "\\" not in sent.command[1]
        assert Path(paths.unmapped(sent.command[1])).samefile("x.py")
    with pytest.raises(InvalidArgument, match="does not exist"):
        payload_of(["python", "z.py"], MapOptions())


@pytest.mark.slow
def test_cloudlessctl_changes_its_contexts_file(tmp_path):
    Contexts().merge(Context("a")).save(config := tmp_path / "config.yaml")
    program = "import sys; from cloudless.ctl.main import main; sys.exit(main())"
    command = [sys.executable, "-c", program, "config", "rename-context", "a", "b"]
    subprocess.run(command, env={**os.environ, "CLOUDLESS_CONFIG": str(config)}, input=b"", check=True)
    assert [context.name for context in load(config).contexts] == ["b"]


def test_grpc_completes_a_call():
    """Under Wine it aborts, so only a real Windows shows whether the client can reach a coordinator."""
    echo = {"Echo": grpc.unary_unary_rpc_method_handler(lambda request, context: request)}
    server = grpc.server(ThreadPoolExecutor(1), [grpc.method_handlers_generic_handler("Test", echo)])
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"

    async def call():
        async with grpc.aio.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
            return await channel.unary_unary("/Test/Echo")(b"hello", timeout=60)

    server.start()
    try:
        assert asyncio.run(call()) == b"hello"
    finally:
        server.stop(None).wait()
