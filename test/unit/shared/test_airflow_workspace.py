"""The parts of a task's runtime that need no Airflow: its files, its large XComs, and its death."""

import base64
import json
import math
import os
import random
import subprocess
import sys
import time

import pytest

from cloudless.agent.steps import outputs
from cloudless.airflow_runtime import layout
from cloudless.airflow_runtime.project_files import ProjectFiles, Version
from cloudless.airflow_runtime.task_api import masked, xcoms
from cloudless.airflow_runtime.workspace import Workspace
from cloudless.observe import redaction

DAY_S = 86_400
LATER_MS = 4 * 10**12  # versions are applied after every write of a test


def texts(root):
    found = (each for each in root.rglob("*") if each.is_file() and ".cloudless" not in each.parts)
    return {each.relative_to(root).as_posix(): each.read_text() for each in found}


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.fixture
def start(tmp_path):
    """Starts a task of a version. It runs until its result is closed."""

    def started(version, files, applied=None, **more):
        write(tmp_path / version, files)
        task = ProjectFiles(tmp_path / version, tmp_path / "project", tmp_path / "replaced")
        task.install(Version(version, LATER_MS + (applied or int(version[1:])), **more))
        task.loaded()
        return task

    return started


def test_a_new_version_leaves_what_tasks_wrote_changed_and_deleted(start, tmp_path):
    old = {"a.py": "1", "gone.py": "1", "db": "seed", "inbox/x": "1"}
    start("v1", old).close()
    write(tmp_path / "project", {"db": "rows", "out": "new"})
    (tmp_path / "project/inbox/x").unlink()
    start("v2", {"a.py": "2", "db": "seed", "inbox/x": "1"}).close()
    assert texts(tmp_path / "project") == {"a.py": "2", "db": "rows", "out": "new"}


def test_a_file_that_both_changed_is_set_aside_once(start, tmp_path, capsys):
    start("v1", {"a.py": "1", "db": "seed"}).close()
    write(tmp_path / "project", {"db": "rows"})
    start("v2", {"a.py": "2", "db": "other seed"}).close()
    assert list(texts(tmp_path / "replaced").values()) == ["rows"]
    assert "replaces db" in capsys.readouterr().err
    write(tmp_path / "project", {"db": "more rows"})
    start("v1", {}).close()
    assert texts(tmp_path / "project") == {"a.py": "2", "db": "more rows"}


def test_a_running_task_keeps_the_files_that_a_new_version_lacks(start, tmp_path):
    running = start("v1", {"a.py": "1", "late.py": "1"})
    start("v2", {"a.py": "2"}).close()
    assert "late.py" in texts(tmp_path / "project")
    running.close()
    start("v2", {}).close()
    assert texts(tmp_path / "project") == {"a.py": "2"}


def test_an_old_run_changes_no_file_and_a_return_to_its_version_restores_them(start, tmp_path):
    old, new = {"a.py": "1", "rows": "sample 1", "withdrawn.csv": ""}, {"a.py": "2", "rows": "sample 2", "new.csv": ""}
    running = start("v1", old)
    write(tmp_path / "project", {"rows": "fresh"})
    start("v2", new).close()
    assert texts(tmp_path / "project") == new
    running.close()
    start("v1", {}).close()
    assert texts(tmp_path / "project") == new
    start("v1", {}, applied=3).close()
    assert texts(tmp_path / "project") == old


def test_a_write_after_the_apply_stays_when_the_versions_first_task_starts(start, tmp_path):
    start("v1", {"mark": "1", "rate": "1"}).close()
    write(tmp_path / "project", {"mark": "before", "rate": "after"})
    os.utime(tmp_path / "project/rate", (LATER_MS // 1000 + 60,) * 2)
    start("v2", {"mark": "2", "rate": "2"}).close()
    assert texts(tmp_path / "project") == {"mark": "2", "rate": "after"}


def test_a_file_may_become_a_directory_and_an_interrupted_update_leaves_no_mixture(start, tmp_path, monkeypatch):
    old, new = {"a.py": "1", "rate": "1", "thing": "1"}, {"a.py": "2", "rate": "2", "thing/x": "2"}
    start("v1", old).close()
    copy = ProjectFiles._copy

    def fail_at_last(own, name):
        if name == "thing/x":
            own.close()
            raise OSError("the disk is full")
        copy(own, name)

    with monkeypatch.context() as patched, pytest.raises(OSError, match="full"):  # noqa: PT012
        patched.setattr(ProjectFiles, "_copy", fail_at_last)
        start("v2", new)
    start("v1", {}, applied=3).close()
    assert texts(tmp_path / "project") == old
    start("v2", {}, applied=4).close()
    assert texts(tmp_path / "project") == new


OLDER_TASK = """
import inspect, sys
from cloudless.airflow_runtime import own_code
own_code.PROJECT, own_code.PROJECT_SOURCE = sys.argv[1:]
sys.path.append(own_code.PROJECT)
own_code.install()
import generated, shop.deleted, shop.rates, loose.part
print(shop.rates.rate(), shop.deleted.X, loose.part.X, generated.X, shop.rates.__file__, end=" ")
print(inspect.getsource(shop.rates.rate))
"""


def test_a_task_of_an_older_version_imports_its_own_code_under_the_projects_paths(tmp_path):
    write(tmp_path / "image", {"shop/__init__.py": "", "shop/deleted.py": "X = 1", "loose/part.py": "X = 1"})
    write(tmp_path / "image", {"shop/rates.py": "def rate(): return 1"})
    write(tmp_path / "now", {"shop/__init__.py": "", "shop/rates.py": "def rate(): return 2", "generated.py": "X = 7"})
    command = [sys.executable, "-c", OLDER_TASK, tmp_path / "now", tmp_path / "image"]
    said = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert said.strip() == f"1 1 1 7 {tmp_path}/now/shop/rates.py def rate(): return 1"


def test_single_dag_files_in_one_directory_keep_each_others_files_while_they_run(start, tmp_path):
    running = start("v1", {"a.py": "1", "a.sql": "1"}, is_whole=False)
    start("v2", {"b.py": "2"}, is_whole=False).close()
    assert "a.sql" in texts(tmp_path / "project")
    running.close()
    start("v2", {}, is_whole=False).close()
    start("v1", {}, is_whole=False).close()
    assert "a.sql" in texts(tmp_path / "project")


@pytest.fixture
def space(tmp_path):
    (tmp_path / "volume").mkdir()
    return Workspace(tmp_path / "volume")


def test_the_files_of_older_images_get_their_real_paths_and_stay_visible_to_them(space, monkeypatch, capsys):
    monkeypatch.setattr(os, "environ", dict(os.environ))
    stored = {"data/raw/a": "1", "opt%2Fstaging/b": "2", "var%2Flib%2Fmark": "3", "srv%2Fx": "old", "srv/x": "new"}
    write(system := space.root / layout.SYSTEM, stored | {"a%2Fb": "a task's own name"})
    for _ in range(2):
        space.enter()
        assert [(system / name).read_text() for name in ("opt/staging/b", "var/lib/mark")] == ["2", "3"]
        assert {name: (system / name).read_text() for name in stored} == stored
        assert not (system / "a%2Fb").is_symlink()
        assert "an older image has its own /srv/x" in capsys.readouterr().err


def test_unused_temporary_files_expire_with_the_receipts_of_their_time(space):
    now = time.time()
    later = now + (layout.KEPT_DAYS + 1) * DAY_S
    write(space.root, {"tmp/old/a": "", "tmp/read": "", "xcoms/1/x.json": "", "projects/p/db": "", "home/db": ""})
    os.utime(space.root / "tmp/read", (later, now))
    old, recent = space.receipt(now), space.receipt(later - DAY_S)
    assert space.sweep(later - 2 * DAY_S) == []
    assert not space.lacks([old, recent])
    assert space.sweep(later) == ["tmp/old/a"]
    assert (space.lacks([old]), space.lacks([recent])) == (True, False)
    assert {name for name in texts(space.root) if "receipts" not in name} == {
        "tmp/read",
        "projects/p/db",
        "home/db",
        "swept",
    }
    assert not (space.root / "tmp/old").exists()


def test_a_run_that_left_no_files_can_wait_for_longer(space):
    receipt = space.receipt(now := time.time())
    space.sweep(now + 300 * DAY_S)
    assert not space.lacks([receipt])


def test_a_volume_from_an_earlier_snapshot_lacks_later_receipts(space):
    first = space.receipt(0)
    snapshot = texts(space.root)
    second = space.receipt(0)
    write(space.root, snapshot)
    space.receipt(0)
    assert (space.lacks([first]), space.lacks([first, second])) == (False, True)


def test_only_the_largest_xcoms_leave_the_output(tmp_path):
    values = {"large": ["é" * 5000], "medium": "x" * 900, "small": 1}
    xcoms.fit(stored := dict(values), 1000, tmp_path, 7)
    assert [key for key, each in stored.items() if layout.xcom_path(each)] == ["large"]
    assert {key: xcoms.value_of(each, tmp_path) for key, each in stored.items()} == values
    with pytest.raises(xcoms.XComGone, match="clear the task"):
        xcoms.value_of(stored["large"], tmp_path / "empty")
    with pytest.raises(xcoms.XComGone, match="does not mount"):
        xcoms.value_of(stored["large"], None)


def test_an_xcom_above_the_limit_fails_its_task_with_advice(tmp_path, monkeypatch):
    monkeypatch.setattr(xcoms, "BYTES_MAX", 2**20)
    with pytest.raises(xcoms.XComTooLarge, match="limit is 1 MiB; write the data to a file"):
        xcoms.fit(stored := {"a": "x" * 2**20}, 1000, tmp_path, 7)
    assert not stored


def test_a_reference_names_nothing_but_an_xcom():
    assert layout.xcom_path({layout.XCOM_KEY: "xcoms/../home/key", "bytes": 1}) is None


GUARDED = """
import json, os, signal, time
from concurrent.futures import ProcessPoolExecutor
from cloudless.airflow_runtime import guard
def work(reach):
    reach(guard.EXECUTING)
    {}
print(json.dumps(guard.guarded(work, timeout_s={})))
"""


@pytest.mark.parametrize(
    ("body", "timeout_s", "expected"),
    [
        ("return 3", 0, 3),
        ("raise ValueError", 0, 1),
        # Workers that stay for reuse, as with scikit-learn's n_jobs, and an exit handler that never ends.
        ("guard._EXIT_S = 3600; guard.pool = ProcessPoolExecutor(1); return guard.pool.submit(abs, -4).result()", 0, 4),
        ("guard._EXIT_S = 0.1; guard.atexit.register(time.sleep, 3600); return 5", 0, 5),
        ("os._exit(0)", 0, "TaskExited"),
        ("os.kill(os.getpid(), signal.SIGKILL)", 0, "TaskKilled"),
        ("time.sleep(3600)", 0.1, "Timeout"),
        ("os.kill(os.getppid(), signal.SIGTERM); time.sleep(3600)", 0, 143),
    ],
)
def test_how_a_task_ends(body, timeout_s, expected):
    done = subprocess.run([sys.executable, "-c", GUARDED.format(body, timeout_s)], capture_output=True, check=True)
    ended = json.loads(done.stdout)
    assert (ended[0] if isinstance(ended, list) else ended) == expected


SECRET = 'n\u00f6rth "a/b"'


@pytest.mark.parametrize(
    "xcom",
    [
        {"return_value": f"/data/{SECRET}/out.csv"},
        {"return_value": {SECRET: 1}},
        {f"rows of {SECRET}": 7},
        {"return_value": json.dumps([SECRET])},
        {"return_value": base64.b64encode(f"user:{SECRET}".encode()).decode()},
        {"return_value": 5432},
        {"return_value": "[redacted] by the task itself"},
    ],
)
def test_an_xcom_that_a_node_masks_reaches_the_next_task_whole(tmp_path, xcom, capsys):
    output = {"xcom": dict(xcom), "skip": ["load_5432"]}
    masked.protect(output, tmp_path, 5432, str, {"REGION": SECRET, "PORT": "5432"})
    (tmp_path / "cloudless-output.json").write_text(json.dumps(output))
    forms = redaction.forms_of([SECRET.encode(), b"5432"])
    shown = json.loads(outputs.read_output(tmp_path, lambda x: redaction.replace_forms(x, forms), {"exact", "skip"}))
    assert "[redacted]" in json.dumps(shown["xcom"])
    assert shown["skip"] == ["load_5432"]
    assert {key: masked.xcom_of(shown, key, tmp_path) for key in xcom} == xcom
    assert capsys.readouterr().err == ""


def passed_on(xcom, root, directory):
    """The output as a node reports it."""
    masked.protect(output := {"xcom": xcom}, root, 1, str, {})
    (directory / "cloudless-output.json").write_text(json.dumps(output))
    return json.loads(outputs.read_output(directory, str))


@pytest.mark.parametrize("has_workspace", [True, False])
def test_the_keys_of_an_xcom_keep_their_order_which_becomes_that_of_columns(tmp_path, has_workspace, capsys):
    rows = [{"region": "North", "quantity": n, "by": {"z": {}, 10: [{"b": 1, "a": 2}], 9: None}} for n in range(2500)]
    root = tmp_path if has_workspace else None
    shown = passed_on({"rows": rows, "count": 2500}, root, tmp_path)
    assert list(shown["xcom"]["rows"][0]) == ["by", "quantity", "region"]
    assert json.dumps(masked.xcom_of(shown, "rows", None)) == json.dumps(rows)
    assert capsys.readouterr().err == ""


def test_an_order_that_is_too_long_for_the_output_is_in_the_workspace_or_its_loss_is_named(tmp_path, capsys):
    counts = dict.fromkeys(map(str, random.Random(1).sample(range(1000), 1000)), 1)
    shown = passed_on({"counts": counts}, tmp_path, tmp_path)
    assert list(masked.xcom_of(shown, "counts", tmp_path)) == list(counts)
    assert capsys.readouterr().err == ""
    assert masked.xcom_of(passed_on({"counts": counts}, None, tmp_path), "counts", None) == counts
    assert "the keys in the XCom counts are sorted" in capsys.readouterr().err


def test_an_ordinary_xcom_has_no_copy_and_a_masked_one_without_a_copy_is_named(tmp_path, capsys):
    output = {"xcom": {"return_value": "/opt/airflow/data"}}
    masked.protect(
        output, tmp_path, 1, str, {"AIRFLOW_HOME": "/opt/airflow", "AIRFLOW_CONN_A": "x://airflow:airflow@db"}
    )
    assert (output, list(tmp_path.iterdir())) == ({"xcom": {"return_value": "/opt/airflow/data"}}, [])
    masked.xcom_of({"xcom": {"path": "/[redacted]"}}, "path", None)
    assert "the XCom path has [redacted]" in capsys.readouterr().err


def test_nan_is_passed_through_the_workspace_or_refused_by_name(tmp_path):
    xcom = {"rows": [{"price": math.nan}]}
    with pytest.raises(ValueError, match="the XCom rows has NaN"):
        xcoms.fit(dict(xcom), 1000, None, 1)
    xcoms.fit(xcom, 1000, tmp_path, 1)
    assert math.isnan(xcoms.value_of(json.loads(json.dumps(xcom, allow_nan=False))["rows"], tmp_path)[0]["price"])
