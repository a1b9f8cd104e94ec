"""The dashboard, driven by keys against a real coordinator: its screens and its cost."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import types_pb2
from cloudless.ctl.commands.dashboard import columns
from cloudless.ctl.commands.dashboard.columns import Field
from cloudless.ctl.commands.dashboard.details import error_lines
from cloudless.ctl.commands.dashboard.logs import clean
from cloudless.ctl.commands.dashboard.program import Dashboard
from cloudless.ctl.commands.dashboard.wrapping import fold
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import Compacted, PermissionDenied
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl
from cloudless.testing.dashboard import shown
from cloudless.testing.waiting import eventually

WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: %s, labels: {app: web}}
spec:
  replicas: %d
  containers: [{name: web, image: nginx, ports: [{name: http, containerPort: 80}]}]
"""


@pytest.fixture
def ctl(control: Control, tmp_path: Path) -> Ctl:
    """Two nodes, `web` with a replica on each, and `db` with one."""
    made = Ctl(control, tmp_path)
    control.add_node("desk", zone="a")
    control.add_node("laptop", zone="b")
    control.advance(59 * 60_000)
    for name, count in (("web", 2), ("db", 1)):
        control.apply(WEB % (name, count))
    control.advance(60_000)
    return made


# viewing


async def test_every_list_has_its_columns_and_counts(ctl: Ctl, control: Control) -> None:
    with control.node("laptop") as agent:
        agent.usage.battery_percent, agent.usage.power_source = 84, "battery"
    async with shown(ctl.app()) as screen:
        await screen.until("1 nodes 2/2", "2 workloads 2/2", "3 replicas 3/3", "2/2    Available")
        assert screen.lines[2].split()[:3] == ["db", "1/1", "Available"]
        await screen.press("1")
        await screen.until("84%")
        assert "  ".join(screen.lines[1].split()) == "NAME  STATUS  CLASS  CPU  MEMORY  BATTERY  REPLICAS  AGE  ZONE"
        assert screen.lines[2].split() == ["desk", "Ready", "server", "500m/4", "1Gi/8Gi", "2", "1h", "a"]
        await screen.press("tab", "right")
        await screen.until("web-00001  Ready   laptop")
        await screen.press("4")
        await screen.until("workload.created", "workload/default/web")


async def test_lists_update_automatically(ctl: Ctl, control: Control) -> None:
    async with shown(ctl.app()) as screen:
        await screen.until("2/2    Available")
        with control.replica("web-00001") as status:
            status.phase, status.reason = types_pb2.REPLICA_PHASE_STARTING, "OOMKilled"
        await screen.until("1/2    Degraded", "3 replicas 2/3")
        await screen.press("3")
        await screen.until("Starting (OOMKilled)")
        assert ctl("delete", "workload/db").code == 0
        await screen.until("3 replicas 1/2", gone="db-00000")
        control.disconnect("desk")
        await screen.until("Unknown (node unreachable)")


@pytest.mark.slow
async def test_filter_move_and_command(ctl: Ctl) -> None:
    async with shown(ctl.app(), first=REPLICA) as screen:
        await screen.until("db-00000", "web-00001")
        await screen.press(*"jj")
        assert screen.listing.selected.id == "web-00001"
        await screen.press("slash", *"WEB !desk", "enter")
        await screen.until("web-00001", gone="web-00000")
        assert screen.listing.selected.id == "web-00001", "the selection stays on its resource"
        await screen.press("escape", "k")
        await screen.until("db-00000")
        assert screen.listing.selected.id == "web-00000"
        await screen.press("slash", *"nope", "enter")
        await screen.until("No replicas match nope")
        await screen.press("escape", "colon", *"no", "enter")
        await screen.until("CLASS", "desk")
        await screen.press("colon", *"allocs", "enter")
        await screen.until("did you mean 'replicas'?")
        await screen.press("question_mark")
        await screen.until("back; in a list q quits")
        await screen.press("escape", "q")
        assert not screen.dashboard.is_running or screen.dashboard._exit


async def test_namespace_key_toggles_the_scope(ctl: Ctl, control: Control) -> None:
    assert ctl("apply", "-n", "shop", "-f", "-", stdin=(WEB % ("till", 1)).encode()).code == 0
    async with shown(ctl.app()) as screen:
        await screen.until("2 workloads 2/2", gone="till")
        await screen.press("0")
        await screen.until("2 workloads 3/3", "NAMESPACE", "till")
        await screen.press("0")
        await screen.until("2 workloads 2/2", gone="till")


@pytest.mark.slow
async def test_details_of_a_workload_a_node_and_a_replica(ctl: Ctl, control: Control) -> None:
    control.apply((WEB % ("big", 2)).replace("nginx", "nginx, resources: {requests: {cpu: 64}}"))
    async with shown(ctl.app(), size=(100, 40)) as screen:
        await screen.until("big")
        await screen.press("enter")
        await screen.until(
            "big-00001",
            "Pending (Unplaceable)",
            "Placement of one more replica of big",
            "lower the cpu request from 64 to 3950m",
        )
        await screen.press("down", "enter")
        await screen.until("replica/big-00001", "ruled out", "insufficient cpu")
        await screen.press("q", "q", "1", "enter")
        await screen.until("node/desk  Ready", "web-00000", "schedulable:     yes", "default/big (2): insufficient cpu")
        await screen.press("escape", "4", "enter")
        await screen.until("event/", "replica/big-00001")


async def test_response_for_a_closed_detail_screen_is_ignored(ctl: Ctl, control: Control) -> None:
    answer = control.proxy.stall("ExplainPlacement")
    async with shown(ctl.app()) as screen:
        await screen.until("2/2    Available")
        await screen.press("enter")
        await screen.until("workload/db  1/1")
        await screen.press("q")
        await screen.until("2 workloads 2/2")
        answer.set()
        await eventually(lambda: control.proxy.requests("ListEvents")[1:])  # the last call made for this text
        await screen.press("4")
        await screen.until("workload.created")


async def test_node_details_explain_why_no_more_replicas_fit(ctl: Ctl, control: Control) -> None:
    assert ctl("cordon", "laptop").code == 0
    with control.node("laptop") as agent:
        agent.usage.pressure.append("memory")
    async with shown(ctl.app(), first=NODE) as screen:
        await screen.until("Ready,Cordoned")
        await screen.press("j", "enter")
        await screen.until("no: it is cordoned; no: it is low on memory", "none: every replica is placed")


async def test_log_screen_streams_replica_logs(ctl: Ctl, control: Control) -> None:
    control.script.logs["web-00000"] = b"\x1b[31mred\x1b[0m\n\tlast \x07\x9b2J"
    async with shown(ctl.app(), first=REPLICA) as screen:
        await screen.until("web-00001")
        await screen.press("j", "l")
        await screen.until("Logs of replica/web-00000", "red", "        last", "-- end of log")
        await screen.press("q", "j", "l")
        await screen.until("error: the log of web-00001 cannot be read")
        await screen.press("q", "2", "j", "l")
        await screen.until("Logs of workload/web", "[web-00000] red", "[web-00001] error: the log of web-00001")


def test_log_lines_are_stripped_of_control_sequences() -> None:
    assert clean(b"a\x1b]0;title\x07b\x1b[2Jc\x1bMd\re\x1b") == "abcd e"


def test_error_lines_are_stripped_of_control_characters() -> None:
    error = PermissionDenied("no\x1b]0;title\x07", remedy="wait\x1b[2J")
    assert list(error_lines(error)) == ["error: no ]0;title ", "hint: wait [2J"]


# actions


@pytest.mark.slow
async def test_scale_and_restart_prompt_first(ctl: Ctl, control: Control) -> None:
    async with shown(ctl.app()) as screen:
        await screen.until("2/2    Available")
        await screen.press("j", "r")
        await screen.until("Restart default/web?", "2 running")
        await screen.press("enter", "n")
        await screen.until(gone="Restart default/web?")
        assert not control.proxy.requests("RestartWorkload")
        await screen.press("r", "y")
        await screen.until("restart workload/web: done")
        await screen.press("s")
        await screen.until("Scale default/web to how many replicas? It has 2.")
        await screen.press("end", "backspace", *"99999", "enter")
        await screen.until("a number from 0 to 10000")
        await screen.press(*["backspace"] * 5, "3", "enter")
        await screen.until("scale workload/web to 3: done", "3/3")
        assert [request.replicas for request in control.proxy.requests("ScaleWorkload")] == [3]


async def test_nodes_are_drained_and_uncordoned(ctl: Ctl, control: Control) -> None:
    async with shown(ctl.app(), first=NODE) as screen:
        await screen.until("laptop")
        await screen.press("s", "l")  # these keys do not apply to a node
        await screen.press("r")
        await screen.until("Drain desk?", "minAvailable")
        assert not control.nodes["desk"].node.draining
        await screen.press("y")
        await screen.until("Ready,Draining")
        await screen.press("u")
        await screen.until(gone="Ready,Draining")
        await screen.press("c")
        await screen.until("Ready,Cordoned")


@pytest.mark.slow
async def test_rejected_action_shows_the_error(ctl: Ctl, control: Control) -> None:
    why = "user/eve needs role operator or higher in namespace default"
    control.proxy.fail("RestartWorkload", PermissionDenied(why, reason="RoleRequired", remedy="ask an admin"))
    async with shown(ctl.app()) as screen:
        await screen.until("2/2    Available")
        await screen.press("r", "y")
        await screen.until("restart workload/db: failed", f"error: {why}", "hint: ask an admin")
        await screen.press("escape")
        await screen.until("Available", gone="db: failed")


async def test_other_lists_work_without_permission_to_list_nodes(ctl: Ctl, control: Control) -> None:
    for method in ("WatchNodes", "ListNodes"):
        control.proxy.fail(method, PermissionDenied("needs role viewer everywhere", reason="RoleRequired"), times=50)
    async with shown(ctl.app(), first=NODE) as screen:
        await screen.until("error: needs role viewer everywhere", "2 workloads 2/2")
        assert "STALE" not in screen.text


# coordinators that go away


@pytest.mark.slow
async def test_the_last_state_stays_while_no_coordinator_answers(ctl: Ctl, control: Control) -> None:
    async with shown(ctl.app()) as screen:
        await screen.until("2/2    Available")
        await asyncio.to_thread(control.proxy.stop)
        await screen.until("STALE: last contact", "no coordinator answers", "2/2    Available")
        control.proxy.start()
        await screen.until("2/2    Available", gone="STALE")
        assert ctl("scale", "web", "--replicas", "3").code == 0
        await screen.until("3/3    Available")


async def test_another_coordinator_takes_over(ctl: Ctl, control: Control) -> None:
    app = ctl.app()
    app.client.addresses = (control.address, control.add_proxy("second").address)
    async with shown(app) as screen:
        await screen.until("2/2    Available")
        await asyncio.to_thread(control.proxy.stop)
        control.apply(WEB % ("of-the-second", 1))
        await screen.until("of-the-second")


async def test_items_deleted_during_a_disconnect_are_dropped(ctl: Ctl, control: Control) -> None:
    async with shown(ctl.app()) as screen:
        await screen.until("2 workloads 2/2", "db")
        resumed = control.proxy.stall("WatchWorkloads")
        control.proxy.fail("WatchWorkloads", Compacted("too old"))
        control.proxy.end_watches()
        control.call("Workload", "DeleteWorkload", name="db")
        resumed.set()
        await screen.until("2 workloads 1/1", gone="db ")


# cost


@pytest.mark.slow
async def test_burst_of_replica_changes_causes_one_repaint(ctl: Ctl, control: Control) -> None:
    for name in ("desk", "laptop"):
        with control.node(name) as agent:
            agent.device.capacity.cpu_millis, agent.device.capacity.memory_bytes = 256_000, 2**40
    assert ctl("scale", "web", "--replicas", "1000").code == 0
    async with shown(ctl.app(), first=REPLICA) as screen:
        await screen.until("3 replicas 1001/1001")
        cache, listing = screen.dashboard.cache, screen.listing
        items = cache.items(REPLICA)
        rebuilt, repainted = listing.rebuilt, listing.repainted
        for _ in range(5):  # without a pause: as when a coordinator sends them at once
            for item in items:
                changed = types_pb2.Replica()
                changed.CopyFrom(item)
                changed.status.phase = types_pb2.REPLICA_PHASE_STARTING
                cache.put(REPLICA, changed)
        await screen.until("3 replicas 0/1001", "Starting")
        assert (listing.rebuilt - rebuilt, listing.repainted - repainted) == (1, 1)
        await screen.press("G")
        await screen.until("web-00999")
        repainted = listing.repainted
        for _ in range(10):
            screen.dashboard.tick()
        assert listing.repainted - repainted <= 1, "unchanged text is not repainted"
        assert listing.rebuilt - rebuilt == 1


async def test_column_widens_with_its_content(ctl: Ctl) -> None:
    class Later(SystemClock):
        def now_ms(self) -> int:
            return ctl.control.clock.now_ms() + 65 * 60_000

    app = ctl.app()
    async with shown(app) as screen:
        await screen.until("2/2    Available", "1m   service")
        await screen.picture()  # wait for the remaining updates
        rebuilt = screen.listing.rebuilt
        app.clock = Later()
        await screen.until("1h6m  service")
        assert screen.listing.rebuilt == rebuilt


async def test_idle_dashboard_makes_few_calls(ctl: Ctl, control: Control) -> None:
    async with shown(ctl.app()) as screen:
        await screen.until("2/2    Available")
        await eventually(lambda: control.proxy.requests("ListNodes"))
        for _ in range(40):
            screen.dashboard.tick()
        watches = [method for method, _, _ in control.proxy.calls if method.startswith("Watch")]
        assert sorted(watches) == ["WatchEvents", "WatchNodes", "WatchReplicas", "WatchWorkloads"]
        assert [request.options.page_size for request in control.proxy.requests("ListNodes")][:1] == [1]


# narrow terminals, no colours, and no terminal


async def test_layout_fits_forty_columns(ctl: Ctl) -> None:
    async with shown(ctl.app(), size=(40, 12)) as screen:
        await screen.until("2 wl 2/2", "2/2    Available")
        assert all(len(line) <= 40 for line in screen.lines)
        await screen.press("3")
        await screen.until("web-00001  Ready   laptop")
        await screen.press("4")
        await screen.until("1m   workload/default/…  created")


def test_fit_drops_and_truncates_columns_by_rank() -> None:
    fields = [Field("A", str), Field("B", str, width_min=4), Field("C", str, rank=1), Field("D", str, rank=2)]  # type: ignore[arg-type]
    widths = [5, 10, 3, 3]
    assert columns.fit(fields, widths, 40) == [(0, 5), (1, 10), (2, 3), (3, 3)]
    assert columns.fit(fields, widths, 25) == [(0, 5), (1, 8), (2, 3), (3, 3)], "truncatable columns are cut first"
    assert columns.fit(fields, widths, 20) == [(0, 5), (1, 8), (2, 3)], "then the lowest-ranked column is dropped"
    assert columns.fit(fields, widths, 11) == [(0, 5), (1, 4)]
    assert columns.cut("abcdef", 4) == "abc…"
    assert columns.cut("ab", 4) == "ab  "
    assert columns.cut("日本語", 4) == "日 …"


def test_prose_is_folded_and_tables_are_not() -> None:
    text = "  ruled out: cpu on many nodes\nNODE   TOTAL   LOCALITY   RELIABILITY\nMessage:     a b c d e f g h i"
    assert list(fold(text, 22)) == [
        "  ruled out: cpu on",
        "    many nodes",
        "NODE   TOTAL   LOCALITY   RELIABILITY",
        "Message:     a b c d e",
        "  f g h i",
    ]


async def test_dashboard_works_without_colours(ctl: Ctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_COLOR", "1")
    async with shown(ctl.app()) as screen:
        await screen.until("2/2    Available")
        styles = [s.style for strip in screen.dashboard.screen._compositor.render_strips() for s in strip if s.style]
        assert any(style.reverse for style in styles), "the selected line is recognizable without colours"
        assert screen.dashboard.no_color


def test_dashboard_requires_a_terminal(ctl: Ctl) -> None:
    outcome = ctl("dashboard", "replicas")
    assert (outcome.code, outcome.out) == (2, "")
    assert outcome.err == (
        "error: the dashboard needs a terminal\n"
        "hint: `cloudlessctl get replicas --watch` prints a line for each change and works in a pipe\n"
    )
    assert "choose one of nodes, workloads, replicas, events" in ctl("dashboard", "tokens").err


def test_textual_is_imported_lazily() -> None:
    code = (
        "import sys\nfrom cloudless.ctl.cli.tree import root\nimport cloudless.ctl.commands.dashboard.command\n"
        "print([name for name in sys.modules if name.startswith('textual')])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"


async def test_exception_in_a_feed_is_reported(ctl: Ctl, control: Control) -> None:
    async def run() -> None:
        async with shown(ctl.app()) as screen:
            await screen.until("2/2    Available")
            screen.dashboard.cache.drop = None  # type: ignore[assignment,method-assign]
            control.call("Workload", "ScaleWorkload", name="web", replicas=1)
            await eventually(lambda: screen.dashboard.crash)

    with pytest.raises(TypeError):
        await run()


async def test_crash_exits_without_a_traceback(ctl: Ctl, capfd: pytest.CaptureFixture[str]) -> None:
    app = ctl.app()
    dashboard = Dashboard(app, first=WORKLOAD, namespace="default")

    def fail() -> None:
        raise ZeroDivisionError("a fault")

    async def run() -> None:
        async with dashboard.run_test():
            dashboard.background(fail, print)
            await eventually(lambda: dashboard.crash)

    with pytest.raises(ZeroDivisionError):
        await run()
    app.close()
    assert isinstance(dashboard.crash, ZeroDivisionError)
    assert "Traceback" not in "".join(capfd.readouterr())
