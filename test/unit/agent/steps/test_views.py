"""The private view of an item, from the client's archive to its result, with the real shell loop."""

import json
import os
from pathlib import Path

import pytest

from cloudless.agent.steps.batches import directory, project, view
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.batch.files import paths, trees
from cloudless.batch.files.payload import payload_of
from cloudless.batch.model import MapOptions
from cloudless.testing.waiting import eventually
from cloudless.testing.warm_node import Node

DATE_S = 1_500_000_000


@pytest.fixture
def node(tmp_path, monkeypatch):
    for name in ("replica", "home/project/out"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "home/project")
    for name in ("input", "model", "private", "table"):
        Path(name).write_text(name)
        os.utime(name, (DATE_S, DATE_S))
    Path("input").chmod(0o640)
    made = Node(tmp_path / "replica")
    made.start_shell()
    yield made
    made.kill_shell()


def agent(node, script, **fields):
    sent = payload_of(["true"], MapOptions(include=["model", "table"]), inputs={os.path.abspath("input")})
    files = node.store(trees.compressed(sent.tree.archive()))
    return node.agent(f"{script} # {{}}", files=files, directory=os.getcwd(), home=str(Path.cwd().parent), **fields)


def offer(node, text="input"):
    own = trees.Tree()
    own.add("input")
    node.offer(text, t=node.store(trees.compressed(own.archive())))


async def outcome(node):
    """The result, with the notes that concern the view."""
    result, files = await node.result()
    notes = json.loads(files.pop("notes", "{}"))
    return result, files | {name: notes[name] for name in ("deleted", "dated", "with_view_paths") if notes.get(name)}


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("stat -c '%a %Y' input; ls", {"stdout": f"640 {DATE_S}\ninput\nmodel\nout\nprivate\ntable\n"}),
        ("cp input out/a; mkdir ../new; cp input ../new", {"files/out/a": "input", "up1/new/input": "input"}),
        ("cp -p input $TMPDIR/t; printf INPUT >input; touch -r $TMPDIR/t input", {"files/input": "INPUT"}),
        ("cp -p table $TMPDIR/t; printf TABLE >table; touch -r $TMPDIR/t table", {"files/table": "TABLE"}),
        ("cp -p input t; mv t input; chmod 640 input", {}),
        ("touch -d @7 input", {"dated": {"files/input": 7 * 10**9}}),
        ("chmod +x table", {"files/table": "table"}),
        ("mv table out/t; rm input", {"files/out/t": "table", "deleted": ["files/table", "files/input"]}),
        ("rmdir out; cp input out", {"files/out": "input", "deleted": ["files/out"]}),
        ("rm table; mkdir table; cp input table", {"files/table/input": "input", "deleted": ["files/table"]}),
        ("printf new >private", {"files/private": "new"}),
        ("printf new >t; mv t private", {"files/private": "new"}),
        ("cp input ~/seen; cp input ~/.settings; mkdir __pycache__", {"up1/seen": "input"}),
    ],
)
async def test_each_item_starts_from_the_project_and_returns_its_changes(node, script, expected):
    async with agent(node, script):
        for _ in range(2):  # the second one gets the view of the first
            offer(node)
            result, found = await outcome(node)
            assert (result.outcome, found) == (pb.ITEM_OUTCOME_SUCCEEDED, expected)
            await eventually(lambda: list(node.path.glob("spares/*")))
    assert len(list(node.path.glob("spares/*"))) == 1


async def test_an_absolute_path_leads_into_the_view_and_is_printed_as_it_was_written(node):
    offer(node)
    async with agent(node, f"pwd; cat {paths.mapped(os.path.abspath('table'))}; pwd >where"):
        _, found = await outcome(node)
    assert (found["stdout"], found["with_view_paths"]) == (f"{os.getcwd()}\ntable", ["files/where"])


@pytest.mark.parametrize(
    "script",
    [
        "cat private",
        "echo >>private",
        "sed -i s/a/b/ private",
        "gzip -f private",
        "cp private x",
        "chmod 600 private",
        "mv private x",
    ],
)
async def test_an_item_that_needs_a_file_which_did_not_go_along_fails_with_its_name(node, script):
    offer(node)
    async with agent(node, f"{script}; true"):
        result, _ = await node.result()
    assert (result.code, result.message) == ("FileNotSent", "it needs private, which did not go along")


async def test_without_access_times_a_stand_in_can_only_be_replaced(node, monkeypatch):
    monkeypatch.setattr(directory, "host_of", lambda root: view.Host(root, None, shows_reads=False))
    offer(node)
    async with agent(node, "stat -c %a private; printf new >private"):
        assert (await outcome(node))[1] == {"stdout": "200\n", "files/private": "new"}


@pytest.mark.parametrize("denies_links", [False, True])
async def test_a_large_file_is_shared_until_an_item_writes_to_it(node, monkeypatch, tmp_path, denies_links):
    def deny(*_, **__):
        raise PermissionError

    monkeypatch.setattr(project, "COPIED_BYTES_MAX", 0)
    if denies_links:
        monkeypatch.setattr(os, "link", deny)
    script = """case {} in
        write) cp -p model $TMPDIR/t; printf MODEL >model; touch -r $TMPDIR/t model; touch DONE;;
        wait) until [ -e DONE ]; do sleep 0.05; done;;
        esac; cat model; stat -L -c ' %i' model""".replace("DONE", f"/{tmp_path}/done")
    async with agent(node, script, slots=2):
        offer(node, "read")
        offer(node, "read")
        first, second = (await outcome(node))[1], (await outcome(node))[1]
        assert first == second  # the same inode
        offer(node, "wait")
        offer(node, "write")
        assert [(await node.result())[0].outcome for _ in range(2)] == [pb.ITEM_OUTCOME_INTERRUPTED] * 2
        offer(node, "write")
        assert (await outcome(node))[1]["files/model"] == "MODEL"
        offer(node, "read")
        assert (await outcome(node))[1]["stdout"].startswith("model ")


async def test_a_restarted_agent_finds_the_changes_by_content(node, tmp_path):
    script = f"printf x >>table; rm input; touch {tmp_path}/began; until [ -e {tmp_path}/go ]; do sleep 0.05; done"
    offer(node)
    async with agent(node, script):
        await eventually((tmp_path / "began").exists)
    (tmp_path / "go").touch()
    async with agent(node, script):
        assert (await outcome(node))[1] == {"files/table": "tablex", "deleted": ["files/input"]}


async def test_a_file_among_the_settings_of_the_home_directory_is_reported(node):
    offer(node)
    async with agent(node, "mkdir -p ~/.config ~/.cache; cp input ~/.config; cp input ~/.cache"):
        strays = json.loads((await node.result())[1]["notes"])["strays"]
    assert [each for each in strays if each[0] == "~"] == ["~/.config/input"]


async def test_a_failure_has_its_files_and_an_item_reads_its_block(node):
    node.offer("1", i=node.store([b"block"]))
    async with agent(node, "cat >partial; exit 1"):
        result, found = await outcome(node)
    assert (result.code, found) == ("ExitStatus", {"files/partial": "block"})


async def test_a_quick_item_cannot_return_more_than_its_scratch_space(node):
    offer(node)
    async with agent(node, "head -c 100000 /dev/urandom >big", scratch_bytes=50_000):
        assert (await node.result())[0].code == "ScratchExceeded"


async def test_an_attribute_or_a_hard_link_that_does_not_come_back_is_named(node):
    offer(node)
    async with agent(node, """ln table twin; python -c 'import os; os.setxattr("input", "user.a", b"")'"""):
        notes = json.loads((await node.result())[1]["notes"])
    assert sorted(notes["incomplete"]) == ["files/input", "files/twin"]
