"""Both kinds of view, from the client's answers to an item's result, with the real shell loop."""

import gzip
import json
import os
from pathlib import Path

import pytest

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.batches.views import network, tree, watch
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.archive.tarstream import END, Entry, Kind, header, padding
from cloudless.batch.core import facts
from cloudless.batch.core.facts import FOR_ALL
from cloudless.batch.files import access, named
from cloudless.host.files import opened
from cloudless.testing.missing import missing
from cloudless.testing.waiting import eventually
from cloudless.testing.warm_node import Node

DATE_S = 1_500_000_000
WAIT = 'touch "$CLOUDLESS_BATCH/cache/began"; until [ -e "$CLOUDLESS_BATCH/cache/go" ]; do sleep 0.05; done'


@pytest.fixture(params=["mounted", "stand-ins"])
def node(request, tmp_path, monkeypatch):
    if request.param == "mounted" and os.geteuid():
        missing("root is needed to mount a view", of_containerd=True)
    for name in ("replica", "home/project/out"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "home/project")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    for name in ("input", ".env", "table", "../diary"):
        Path(name).write_text(Path(name).name)
        os.utime(name, (DATE_S, DATE_S))
    Path("input").chmod(0o640)
    made = Node(tmp_path / "replica", hidden=tmp_path / "home" if request.param == "mounted" else None)
    made.start_shell()
    yield made
    made.close()


only_mounted = pytest.mark.parametrize("node", ["mounted"], indirect=True)
only_stand_ins = pytest.mark.parametrize("node", ["stand-ins"], indirect=True)


async def outcome(node):
    """The result, with its files and the notes on deletions and dates."""
    result, files = await node.result()
    notes = json.loads(files.pop("notes", "{}"))
    notes["deleted"] = sorted(set(notes.get("deleted", ())))
    return result, files | {name: notes[name] for name in ("deleted", "dated") if notes.get(name)}


async def run(node, script, **fields):
    async with node.agent(f"{script} # {{}}", **fields):
        node.offer_file("input")
        return await outcome(node)


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (
            "stat -c '%a %s %Y' input .env; ls -A",
            {"stdout": f"640 5 {DATE_S}\n644 4 {DATE_S}\n.env\ninput\nout\ntable\n"},
        ),
        ("cat table .env; grep -rl tab .", {"stdout": "table.env./table\n"}),
        ("cp input out/a; mkdir ../new; cp input ../new", {"files/out/a": "input", "up1/new/input": "input"}),
        ("cp -p table $TMPDIR/t; printf TABLE >table; touch -r $TMPDIR/t table", {"files/table": "TABLE"}),
        ("cp -p input t; mv t input; chmod 640 input", {}),
        ("touch -d @7 table", {"dated": {"files/table": 7 * 10**9}}),
        ("chmod +x table; printf + >>.env", {"files/table": "table", "files/.env": ".env+"}),
        ("mv table out/t; rm input", {"files/out/t": "table", "deleted": ["files/input", "files/table"]}),
        ("rmdir out; cp input out", {"files/out": "input", "deleted": ["files/out"]}),
        ("ln -s table l; cat l", {"files/l": "table", "stdout": "table"}),
        ("cp input ~/seen; cp input ~/.settings; mkdir __pycache__", {"up1/seen": "input"}),
    ],
)
async def test_each_item_starts_from_the_whole_project_and_returns_its_changes(node, script, expected):
    async with node.agent(f"{script} # {{}}"):
        for _ in range(2):  # the second one gets the slot of the first
            node.offer_file("input")
            result, found = await outcome(node)
            assert (result.outcome, found) == (pb.ITEM_OUTCOME_SUCCEEDED, expected)


async def test_a_file_that_becomes_a_directory_and_a_moved_directory_come_back_whole(node):
    Path("out/deep").write_text("deep")
    _, found = await run(node, "rm table; mkdir table; cp input table; mv out moved")
    assert {"files/out", "files/table"} <= set(found.pop("deleted"))
    assert found == {"files/table/input": "input", "files/moved/deep": "deep"}


async def test_only_what_an_item_opens_travels_and_its_result_says_what_it_saw(node):
    async with node.agent("ls -l >/dev/null; cat table # {}"):
        node.offer_file("input")
        seen = json.loads((await node.result())[1]["notes"])["seen"]
    assert [path for kind, path in node.questions if kind == "content"] == [os.path.abspath("table")]
    assert len(seen[os.path.abspath("table")]) == 32


@pytest.mark.parametrize("is_networked", [False, True])
async def test_a_directory_that_the_item_has_made_is_noted_if_it_was_listed_or_a_second_run_is_harmless(
    node, monkeypatch, is_networked
):
    monkeypatch.setattr(network, "has_connected", lambda _: is_networked)
    script = "mkdir -p new/read new/unread; sleep 0.02; ls new/read; touch new/read/a; cp input new/unread # {}"
    async with node.agent(script):
        node.offer_file("input")
        listed = json.loads((await node.result())[1]["notes"])["listed"]
    is_mounted = (node.path / "queue1").exists()
    assert listed == [f"{Path.cwd()}/{name}" for name in ("new/read", *["new/."] * (is_mounted and not is_networked))]


@only_stand_ins
async def test_a_listing_of_a_new_directory_is_noted_without_its_time_of_access(node, monkeypatch):
    monkeypatch.setattr(tree, "was_listed", lambda *_: False)
    async with node.agent("mkdir read unread; ls read # {}"):
        node.offer("a")
        assert json.loads((await node.result())[1]["notes"])["listed"] == [os.path.abspath("read")]


async def test_items_that_run_at_once_do_not_see_each_others_files(node):
    async with node.agent(f"echo {{}} >mine; {WAIT}; cat mine ~/project/mine ../project/mine", slots=2):
        node.offer("a")
        node.offer("b")
        await eventually(lambda: len(list(node.path.glob("i*/pid"))) == 2 and (node.path / "cache/began").exists())
        (node.path / "cache/go").touch()
        assert sorted([(await outcome(node))[1]["stdout"] for _ in "ab"]) == ["a\n" * 3, "b\n" * 3]


@only_mounted
async def test_paths_are_the_users_own(node):
    _, found = await run(node, f"realpath input >where; cat {Path.home()}/diary /tmp/..{Path.cwd()}/table")
    assert found == {"files/where": f"{Path.cwd()}/input\n", "stdout": "diarytable"}


@only_stand_ins
@pytest.mark.parametrize("script", ["realpath input >where", "test -e HOME/diary", "sh job.sh"])
async def test_an_item_that_may_notice_the_copy_is_left_to_other_nodes(node, script):
    Path("job.sh").write_text(f"test -e {Path.home()}/diary || rm input")
    assert (await run(node, script.replace("HOME", str(Path.home()))))[0].code == "NoTrueView"


async def test_an_item_finds_a_file_outside_the_project(node):
    Path("job.sh").write_text("cat ../diary; ls ..")
    assert (await run(node, "sh job.sh"))[1] == {"stdout": "diarydiary\nproject\n"}


@only_mounted
async def test_a_model_goes_along_without_the_token_and_a_download_stays_in_its_slot(node):
    (cache := Path.home() / ".cache/huggingface/hub").mkdir(parents=True)
    (cache / "weights").write_text("1")
    (cache.parent / "token").write_text("secret")
    script = "cd $HF_HUB_CACHE; cat weights ../token new 2>/dev/null; printf 2 >new # {}"
    async with node.agent(script):
        for expected in ("1", "12"):
            node.offer("a")
            assert (await outcome(node))[1] == {"stdout": expected}


@only_mounted
async def test_an_item_on_a_lent_node_replaces_a_file_without_reading_it(node):
    node.is_own = False
    result, found = await run(node, "printf new >table")
    assert (result.outcome, found) == (pb.ITEM_OUTCOME_SUCCEEDED, {"files/table": "new"})


@pytest.mark.parametrize("script", ["cat .env", "echo >>.env", "sed -i s/a/b/ .env", "mv .env x", "chmod 600 .env"])
async def test_an_item_on_a_lent_node_fails_for_a_file_that_it_may_not_have(node, script):
    node.is_own = False
    result, found = await run(node, f"{script} 2>/dev/null; true")
    assert (result.code, "--include .env sends it" in result.message) == ("FileNotSent", True)
    assert ".env" not in found.values()


async def test_the_user_is_asked_once_for_a_hidden_file(node):
    asked = []
    node.is_own, node.confirm = False, lambda question: not asked.append(question)
    async with node.agent("cat .env # {}"):
        for _ in range(2):
            node.offer("a")
            assert (await outcome(node))[1] == {"stdout": ".env"}
    assert asked == ["May items on machines that are not your own read .env?"]


async def test_a_lent_node_does_not_run_a_script_that_reads_a_variable_which_it_lacks(node, monkeypatch):
    monkeypatch.setattr(access, "OWN_READ_S", 0)
    Path("job.sh").write_text("echo ${RATE:-1}")
    node.is_own, files = False, node.start_client(withheld=["RATE"])
    node.answers.access.note_own_read(os.path.abspath("job.sh"))
    result, _ = await run(node, "sh job.sh; true", files=files)
    assert (result.code, "your variable RATE" in result.message) == ("NoTrueView", True)


async def test_an_item_waits_for_its_client_unless_that_has_left_the_answer(node):
    files = node.start_client()
    assert (await run(node, "cat table", files=files))[1] == {"stdout": "table"}
    node.parts |= {(name, 0): data for name, data in node.answers.left_behind().items()}
    node.is_client_away = True
    async with node.agent("cat {}", files=files):
        node.offer("table")
        assert (await outcome(node))[1] == {"stdout": "table"}
        node.offer(".env")
        await eventually(lambda: list(node.path.glob("i*/pid")) and len(node.results) == 2)
        node.is_client_away = False
        assert (await outcome(node))[1] == {"stdout": ".env"}


@only_stand_ins
async def test_an_item_that_ends_while_it_is_stopped_for_a_file_starts_again(node, monkeypatch):
    """The loop's `cat` is slow, as under proot, and the item ends before the loop has found its processes."""
    node.kill_shell()
    slow = "\ncat() { touch cache/go; until [ -s $item/status ]; do sleep 0.05; done; sleep 0.5; }\n"
    monkeypatch.setattr(batch_shell, "_LOOP", slow + batch_shell._LOOP.replace('kill -STOP "$1" || return', ""))
    node.start_shell()
    result, found = await run(node, f"cat table >$TMPDIR/read; {WAIT}; cat table")
    assert (result.outcome, found) == (pb.ITEM_OUTCOME_SUCCEEDED, {"stdout": "table"})


@only_mounted
async def test_an_item_that_waits_for_a_file_can_be_stopped(node):
    node.is_client_away = True
    assert (await run(node, "cat table", timeout_ms=300))[0].code == "Timeout"


@only_mounted
async def test_each_item_ends_where_it_runs_a_program_that_only_the_user_has(node):
    async with node.agent("/.cloudless/programs/perl; echo went on {}"):
        for name in "abc":
            node.offer(name)
        results = [await outcome(node) for _ in "abc"]
    assert [(result.code, found) for result, found in results] == [("ProgramMissing", {})] * 3


@only_stand_ins
async def test_an_item_that_may_run_only_once_is_not_started_again(node):
    Path(".git").mkdir()
    Path(".git/HEAD").write_text("main")
    assert (await run(node, "cat table .env", at_most_once=True))[1] == {"stdout": "table.env"}
    assert (await run(node, "cat .git/HEAD", at_most_once=True))[0].code == "NoTrueView"


@only_stand_ins
async def test_without_inotify_the_times_of_access_show_what_was_read(node, monkeypatch):
    monkeypatch.setattr(watch.inotify.Inotify, "open", lambda: None)
    found = (await run(node, "cat table >copy; rm input"))[1]
    assert found == {"files/copy": "table", "deleted": ["files/input"]}


async def test_an_item_goes_on_while_the_agent_restarts(node):
    script, files = f"cat input >>table; rm input; {WAIT}; cat .env # {{}}", node.start_client()
    async with node.agent(script, files=files):
        node.offer_file("input")
        await eventually((node.path / "cache/began").exists)
    (node.path / "cache/go").touch()
    async with node.agent(script, files=files):
        for _ in range(2):
            assert (await outcome(node))[1] == {
                "files/table": "tableinput",
                "deleted": ["files/input"],
                "stdout": ".env",
            }
            node.offer_file("input")


async def test_a_file_among_the_settings_of_the_home_directory_is_reported(node):
    async with node.agent("mkdir -p ~/.config ~/.cache; echo >~/.config/a; echo >~/.cache/a # {}"):
        node.offer("a")
        assert json.loads((await node.result())[1]["notes"])["strays"] == ["~/.config/a"]


@only_mounted
async def test_each_change_to_a_hidden_file_at_home_is_reported_but_not_what_programs_keep_for_themselves(node):
    for name in (".gone", ".opened"):
        (Path.home() / name).write_text("1")
    own = ".config/matplotlib/a .npm/_logs/a .config/ImageMagick/a .fontconfig/a .local/share/R/a .tool/Cache/a"
    script = f"cd; for f in {own} .npmrc .cached_sums; do mkdir -p $(dirname $f); echo >$f; done"
    async with node.agent(f"{script}; rm .gone; ln -s a .link; cat <>.opened # {{}}"):
        node.offer("a")
        strays = json.loads((await node.result())[1]["notes"])["strays"]
    assert sorted(strays) == ["~/.cached_sums", "~/.gone", "~/.link", "~/.npmrc"]


async def test_a_failure_has_its_files_and_an_item_reads_its_block(node):
    node.offer("1", i=node.store([b"block"]))
    async with node.agent("cat >partial; exit 1 # {}"):
        result, found = await outcome(node)
    assert (result.code, found) == ("ExitStatus", {"files/partial": "block"})


async def test_a_quick_item_cannot_return_more_than_its_scratch_space(node):
    assert (await run(node, "head -c 100000 /dev/urandom >big", scratch_bytes=50_000))[0].code == "ScratchExceeded"


async def test_an_attribute_or_a_hard_link_that_does_not_come_back_is_named(node):
    async with node.agent("""ln table twin; python -c 'import os; os.setxattr("input", "user.a", b"")' # {}"""):
        node.offer_file("input")
        notes = json.loads((await node.result())[1]["notes"])
    assert {"files/input", "files/twin"} <= set(notes["incomplete"])


def archive_of(node, *entries):
    """A span as releases up to 0.4 stored it. An entry has a path, a content, and perhaps an attribute."""
    pieces = []
    for path, data, *attribute in entries:
        entry = Entry(path, Kind.FILE, 0o640, len(data), DATE_S, xattrs=(tuple(attribute),) if attribute else ())
        pieces += [header(entry), data, padding(len(data))]
    return node.store(map(gzip.compress, [*pieces, END]))


async def test_a_stored_batch_of_release_0_4_runs_from_its_archives(node):
    here, node.is_client_away = os.getcwd()[1:], True
    files = archive_of(node, (f"{here}/all", b"all"), (f"{here}/unsent", b"", b"user.cloudless.stand-in", b"7"))
    large = (f"{here}/in/large", b"", b"user.cloudless.content", node.store([b"large"]).encode())
    async with node.agent("stat -c '%a %s %Y' unsent; cat all {} >out && rm {}", files=files):
        node.offer("in/large", t=archive_of(node, large))
        expected = {"stdout": f"640 7 {DATE_S}\n", "files/out": "alllarge", "deleted": ["files/in/large"]}
        assert (await outcome(node))[1] == expected
        node.offer("unsent")
        assert (await outcome(node))[0].code == "FileNotSent"


async def test_a_stored_batch_of_release_0_3_has_no_directory(node):
    async with node.agent("./job {}", files=archive_of(node, ("job", b"cp $1 out")), directory="", home=""):
        node.offer("in/a", f=node.store([b"content"]))
        assert (await outcome(node))[1] == {"files/out": "content"}


@only_mounted
@pytest.mark.parametrize(("code", "is_listed"), [("", False), ("os.listdir()", True), ("os.system('ls')", True)])
async def test_a_listing_of_a_scripts_directory_is_noted_unless_it_is_the_importers(node, code, is_listed):
    Path("helper.py").touch()
    Path("job.py").write_text(f"import os, helper\n{code}")
    node.start_client()
    node.answers.project.layout.runs_python = True
    files = node.store([node.answers.for_all(named.Named()).encode()], FOR_ALL)
    async with node.agent("python job.py; python job.py # {}", files=files):
        node.offer_file("input")
        result, found = await node.result()
    assert (result.code, os.getcwd() in json.loads(found["notes"]).get("listed", ())) == ("", is_listed)


@pytest.mark.parametrize(("module", "code"), [("absent", ""), ("mine", "NoTrueView")])
async def test_pythonpath_keeps_an_item_from_a_lent_node_only_if_it_has_a_missed_module(
    node, monkeypatch, module, code
):
    Path("out/mine.py").touch()
    monkeypatch.setenv("PYTHONPATH", os.path.abspath("out"))
    node.is_own, _ = False, node.start_client(withheld=["PYTHONPATH"])
    node.answers.project.layout.runs_python = True
    files = node.store([node.answers.for_all(named.Named()).encode()], FOR_ALL)
    result, _ = await run(node, f"python -c 'import {module}' || true", files=files)
    assert (result.code, "your variable PYTHONPATH;" in result.message) == (code, bool(code))


@only_stand_ins
@pytest.mark.parametrize(
    ("script", "code"),
    [
        ("sha256sum input; python -c 'import locale; locale.getpreferredencoding()'", ""),
        ("sort input; true", "NoTrueView"),
        ("python -c 'import locale; locale.setlocale(locale.LC_COLLATE, \"\")'; true", "NoTrueView"),
    ],
)
async def test_a_phone_declines_only_the_items_that_consult_the_users_locale(node, script, code):
    node.platform = "3.14-aarch64-android"
    result, _ = await run(node, script, env={"LANG": "en_US.UTF-8"})
    assert (result.code, "lacks your locale" in result.message) == (code, bool(code))


def test_a_new_file_with_the_inode_of_a_replaced_stand_in_is_no_use_of_that(tmp_path):
    with opened(tmp_path, os.O_RDONLY) as parent:
        copy = tree.Tree(parent, "view", None, seen_at="")
        entries = {"/other": facts.Entry(0o100644, 1)}
        copy.place(entries, {})
        os.link(tmp_path / "view/other", tmp_path / "freed")  # as a file system hands an inode out again
        copy.place(entries, {})
        copy.watch.reset()
        os.rename(tmp_path / "freed", tmp_path / "view/new")
        use = copy.use()
        copy.watch.close()
    assert (use.written, use.opened) == (["/new"], set())
