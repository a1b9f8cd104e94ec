"""Takes the same DAGs through a real Airflow and through a fabric, by their REST APIs, and compares the runs."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import Any

import httpx

from cloudless.testing import waiting
from cloudless.testing.airflow.generated import ENDLESS, Case, Interrupted
from cloudless.testing.airflow.server import ENDED, until

_DATES = ("logical_date", "data_interval_start", "data_interval_end")
_AT_REST = (None, "deferred", "up_for_reschedule")
_QUIET_POLLS = 3  # without a change, after which neither scheduler has anything left to decide
_RUN_ID = "by_hand"

Runs = dict[str, dict[str, Any]]  # by run id


def _all(api: httpx.Client, path: str, key: str) -> list[Any]:
    found: list[Any] = []
    while True:
        page = api.get(path, params={"limit": 100, "offset": len(found)}).raise_for_status().json()
        found += page[key]
        if len(found) >= page["total_entries"]:
            return found


def _time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def runs_of(api: httpx.Client, case: Case, *, xcoms: bool = False) -> Runs:
    path = f"/dags/{case.dag_id}/dagRuns"
    found: Runs = {}
    for run in _all(api, path, "dag_runs"):
        names = (*_DATES, "run_after") if run["run_type"] in ("scheduled", "backfill") else _DATES
        dates: dict[str, Any] = {name: _time(run[name]) for name in names}
        if case.starts_now:
            dates = {name: each - dates["logical_date"] for name, each in dates.items()}
        shown = {name: str(each) for name, each in dates.items()}
        found[run["dag_run_id"]] = shown | {"type": run["run_type"], "state": run["state"], "tasks": {}}
    for each in _all(api, f"{path}/~/taskInstances", "task_instances") if found else ():
        result = "waits" if each["state"] in _AT_REST else each["state"]
        if xcoms and result == "success":
            value = f"{path}/{each['dag_run_id']}/taskInstances/{each['task_id']}/xcomEntries/return_value"
            result = result, api.get(value, params={"map_index": each["map_index"]}).json().get("value")
        found.get(each["dag_run_id"], {"tasks": {}})["tasks"][f"{each['task_id']}[{each['map_index']}]"] = result
    return {str(at): run for at, run in enumerate(found.values())} if case.starts_now else found


def _busy(api: httpx.Client, cases: Sequence[Case]) -> list[str]:
    """The DAGs that have a run to start or to finish."""
    dags, now = _all(api, "/dags", "dags"), datetime.now(UTC)
    due = {x["dag_id"] for x in dags if not x["is_paused"] and (_time(x["next_dagrun_run_after"]) or now) < now}
    query: dict[str, Any] = {"state": ["queued", "running"], "limit": 100}
    live = [each["dag_id"] for each in api.get("/dags/~/dagRuns", params=query).raise_for_status().json()["dag_runs"]]

    def works(case: Case) -> bool:
        runs = (run for run in runs_of(api, case).values() if run["state"] not in ENDED)
        return any(state not in ("waits", "skipped", *ENDED) for run in runs for state in run["tasks"].values())

    return [
        case.dag_id
        for case in cases
        if case.dag_id in due or live.count(case.dag_id) > case.unfinished or (case.dag_id in live and works(case))
    ]


def rest(api: httpx.Client, cases: Sequence[Case]) -> None:
    until(partial(_busy, api, cases), lambda busy: not busy)


def _send(api: httpx.Client, method: str, path: str, body: Any) -> httpx.Response:
    """Airflow's database may be locked."""
    answer: httpx.Response = until(lambda: api.request(method, path, json=body), lambda seen: seen.status_code < 500)
    return answer.raise_for_status()


def set_paused(api: httpx.Client, dag_id: str, *, paused: bool) -> None:
    _send(api, "PATCH", f"/dags/{dag_id}", {"is_paused": paused})


def play(apis: Sequence[httpx.Client], cases: Sequence[Case]) -> None:
    """Resumes the DAGs that were created paused, and then does what their users do."""
    paused = sorted(case.dag_id for case in cases if "is_paused_upon_creation=True" in case.source)
    for api in apis:
        rest(api, cases)
        for dag_id in paused:
            assert api.get(f"/dags/{dag_id}").json()["is_paused"], dag_id
            assert not api.get(f"/dags/{dag_id}/dagRuns").json()["dag_runs"], dag_id
            set_paused(api, dag_id, paused=False)
    for api in apis:
        rest(api, cases)
        for case in (each for each in cases if each.actions):
            set_paused(api, case.dag_id, paused=True)  # on SQLite, Airflow's scheduler dies of a half-created backfill
            for path, body in case.actions:
                _send(api, "POST", path, body)
            set_paused(api, case.dag_id, paused=False)


def differences(airflow: httpx.Client, fabric: httpx.Client, cases: Sequence[Case], *, xcoms: bool = False) -> str:
    """Empty if there are none."""
    rest(airflow, cases)
    rest(fabric, cases)
    todo, texts = list(cases), list[str]()

    def agree() -> bool:
        """A backfill is not visible between two of its runs, so a difference may pass."""
        texts.clear()
        for case in list(todo):
            theirs, ours = (runs_of(api, case, xcoms=xcoms) for api in (airflow, fabric))
            if theirs == ours:
                todo.remove(case)
                continue
            texts.append(f"{case.source}{case.actions}")
            differing = (name for name in sorted(theirs | ours) if theirs.get(name) != ours.get(name))
            texts.extend(f"  {x}\n    Airflow: {theirs.get(x)}\n    here:    {ours.get(x)}" for x in differing)
        return not todo

    with suppress(AssertionError):
        waiting.until(agree, poll_s=3)
    return "\n".join(texts)


def _states(api: httpx.Client, case: Interrupted) -> dict[str, str | None]:
    """The states of the tasks, and that of the run under the empty key."""
    path = f"/dags/{case.dag_id}/dagRuns/{_RUN_ID}"
    found = {"": api.get(path).raise_for_status().json()["state"]}
    for each in _all(api, f"{path}/taskInstances", "task_instances"):
        state = "deferred" if each["state"] == "up_for_reschedule" else each["state"]
        found[f"{each['task_id']}[{each['map_index']}]"] = state
    return found


def _settled(api: httpx.Client, cases: Sequence[Interrupted]) -> list[dict[str, str | None]]:
    seen: list[list[dict[str, str | None]]] = []

    def moves(case: Interrupted, name: str, state: str | None) -> bool:
        if state == "running":
            return not name.startswith(ENDLESS) if name else case.times_out
        return state in ("queued", "scheduled", "restarting")

    def is_quiet() -> bool:
        seen.append([_states(api, case) for case in cases])
        busy = any(moves(case, *each) for case, states in zip(cases, seen[-1], strict=True) for each in states.items())
        return not busy and seen[-_QUIET_POLLS:] == [seen[-1]] * _QUIET_POLLS

    until(is_quiet, poll_s=2)
    return seen[-1]


def _act(api: httpx.Client, case: Interrupted, act: str | dict[str, Any]) -> list[str]:
    """Returns the tasks that a clear has chosen."""
    if isinstance(act, str):
        state = "failed" if act == "cancel" else act
        _send(api, "PATCH", f"/dags/{case.dag_id}/dagRuns/{_RUN_ID}", {"state": state})
        return []
    body = {**act, "dag_run_id": _RUN_ID, "dry_run": False}
    cleared = _send(api, "POST", f"/dags/{case.dag_id}/clearTaskInstances", body).json()["task_instances"]
    return sorted({each["task_id"] for each in cleared})


def interrupt(
    airflow: httpx.Client, fabric: httpx.Client, cases: Sequence[Interrupted], *, cancel: Callable[[str], object]
) -> str:
    """Runs each DAG in both systems, and returns the differences after each act. `cancel` cancels the run of a DAG in
    the fabric, while Airflow's is marked as failed."""
    texts, marks = list[str](), dict[str, str]()
    for case in cases:
        for api in (airflow, fabric):
            _send(api, "POST", f"/dags/{case.dag_id}/dagRuns", {"dag_run_id": _RUN_ID, "logical_date": None})
    for done in range(max(len(case.acts) for case in cases) + 1):
        for case, theirs, ours in zip(cases, _settled(airflow, cases), _settled(fabric, cases), strict=True):
            if case.dag_id in marks and theirs[""] in ENDED:
                theirs[""] = marks[case.dag_id]  # after teardowns, Airflow forgets the mark and judges by the leaves
            if ours[""] == "running":  # as the manual states, a task is skipped only once its upstream tasks have ended
                ours |= {x: "skipped" for x, state in ours.items() if state is None and theirs.get(x) == "skipped"}
            differing = {x: (theirs.get(x), ours.get(x)) for x in theirs | ours if theirs.get(x) != ours.get(x)}
            if differing and done <= len(case.acts):
                texts.append(f"{case.source}after {case.acts[:done]}, Airflow and here: {differing}")
            act = case.acts[done] if done < len(case.acts) else None
            if isinstance(act, dict):
                chosen = [_act(api, case, act) for api in (airflow, fabric)]
                texts += [f"{case.source}{act} clears, in Airflow and here: {chosen}"] * (chosen[0] != chosen[1])
                marks = {name: each for name, each in marks.items() if name != case.dag_id or not chosen[0]}
            elif act and ours[""] not in ENDED:
                _act(airflow, case, act)
                if act == "cancel":
                    cancel(case.dag_id)
                else:
                    _act(fabric, case, act)
                marks[case.dag_id] = "failed" if act == "cancel" else act
    return "\n".join(texts)
