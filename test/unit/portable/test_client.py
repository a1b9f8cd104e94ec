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

from cloudless.batch.files import named, paths
from cloudless.contexts import Context, Contexts, load
from cloudless.errors import InvalidArgument


@pytest.fixture
def here(tmp_path, monkeypatch):
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    return Path.cwd()


def test_a_script_in_the_image_is_left_alone(here):
    sent = named.command_of(["python", "/app/x.py"], (), (), bool)
    assert (sent.words, sent.named.files) == (("python", "/app/x.py"), set())


def test_a_script_of_this_computer_goes_along_with_its_module(here):
    (here / "x.py").write_text("import y")
    (here / "y.py").touch()
    for word in ("x.py", str(here / "x.py")):
        sent = named.command_of(["python", word], (), (), bool)
        assert sorted(Path(path).name for path in sent.named.files) == ["x.py", "y.py"]
    assert "\\" not in sent.words[1]
    assert Path(paths.local(sent.words[1])).samefile("x.py")
    with pytest.raises(InvalidArgument, match="does not exist"):
        named.command_of(["python", "z.py"], (), (), bool)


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
