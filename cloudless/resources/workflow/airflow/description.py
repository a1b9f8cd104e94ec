"""Describes DAGs as Airflow's SDK has built them. Durations of 0 and empty texts mean "not set"."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from msgspec import Struct

from cloudless.yamlfile.problem import FileProblem

# The task checks a param against its whole schema. These keywords also refuse a bad value before a run starts.
KEYWORDS: Final = ("type", "enum", "minimum", "maximum", "minLength", "maxLength", "title")

Place = tuple[str, int]  # a file, relative to the directory that contains dags/, and a line


class Length(Struct, frozen=True):
    """Is an expression for the number of a mapped task's instances."""

    op: str  # count, task, product, sum, min or max
    count: int = 0
    task: str = ""
    of: tuple[Length, ...] = ()

    def tasks(self) -> set[str]:
        """Returns the ids of the tasks on whose results the number depends."""
        return {self.task} if self.task else {name for operand in self.of for name in operand.tasks()}


class Assets(Struct, frozen=True):
    """Is one asset or alias, or a condition over several. A reference has only a name or only a URI."""

    name: str = ""
    uri: str = ""
    alias: bool = False
    watched: bool = False
    all: tuple[Assets, ...] = ()
    any: tuple[Assets, ...] = ()

    def leaves(self) -> Iterator[Assets]:
        """Yields each single asset in this expression, recursively."""
        if self.name or self.uri:
            yield self
        for part in (*self.all, *self.any):
            yield from part.leaves()


class Timetable(Struct, frozen=True):
    kind: str = "NullTimetable"
    cron: str = ""
    zone: str = ""
    every_s: float = 0
    times: tuple[str, ...] | None = None  # the due times, if neither `cron` nor `every_s` can express them
    intervals: tuple[str, ...] = ()  # START/END for each of `times`; empty: each is only its due time
    window_s: float = 0  # the data interval of a trigger timetable
    runs_latest: bool = False  # without catchup or a start date, a new DAG gets the run of its latest due time
    has_margin: bool = False  # `run_immediately` is a duration
    days_listed: int | None = None  # how far they reach; None: they are complete
    assets: Assets | None = None
    mapper: dict[str, Any] | None = None  # of partition keys, for the assets that are not in `mappers`
    mappers: tuple[tuple[Assets, dict[str, Any]], ...] = ()
    custom_mapper: str = ""  # a class that cannot be described


class Question(Struct, frozen=True):
    """Describes what a human-in-the-loop task asks."""

    options: tuple[str, ...]
    defaults: tuple[str, ...] = ()
    multiple: bool = False
    params: dict[str, Any] = {}  # the JSON Schema of each
    users: tuple[str, ...] = ()
    timeout_s: float = 0


class Task(Struct, frozen=True):
    id: str
    at: Place
    operator: str = ""
    classes: tuple[str, ...] = ()  # the operator's, and its bases
    upstream: tuple[str, ...] = ()
    trigger_rule: str = "all_success"
    retries: int = 0
    retry_delay_s: float = 0
    retry_factor: float = 1
    retry_delay_s_max: float = 0
    timeout_s: float = 0
    pool: str = ""
    pool_slots: int = 1
    parallelism: int = 0  # of its instances in one run
    max_active: int = 0  # of its instances in all runs
    start_date: str = ""  # this and `end_date` limit the logical dates of the runs that have it
    end_date: str = ""
    empty: bool = False  # Airflow would not execute it
    setup: bool = False
    is_teardown: bool = False
    fails_run: bool = True  # false for most teardowns
    depends_on_past: bool = False
    waits_for_downstream: bool = False
    length: Length | None = None
    mapped_group: str = ""
    pulls: bool = False  # its operator or templates may read any task's XComs
    question: Question | None = None
    inlets: tuple[Assets, ...] = ()
    outlets: tuple[Assets, ...] = ()
    job: dict[str, Any] = {}  # executor_config["cloudless"]
    settings: tuple[str, ...] = ()  # arguments that are set, and have a message in `arguments`


class Dag(Struct, frozen=True):
    id: str
    file: str
    at: Place
    tasks: tuple[Task, ...] = ()
    description: str = ""
    tags: tuple[str, ...] = ()
    timetable: Timetable = Timetable()
    start: str = ""  # this and `end` limit the due times
    end: str = ""
    start_date: str = ""  # this and `end_date` limit the logical dates
    end_date: str = ""
    catchup: bool = False
    is_old: bool = False  # it is written for Airflow 2
    old_catchup: bool = False  # and leaves catchup to the default
    implicit_schedule: bool = False  # and states no schedule, which meant one day
    paused: bool = False
    max_failed_runs: int = 0
    run_types: tuple[str, ...] = ()  # that are allowed; empty: all
    fail_fast: bool = False
    max_active_runs: int = 16
    max_active_tasks: int = 16
    timeout_s: float = 0
    params: dict[str, Any] = {}  # the JSON Schema of each
    callbacks: tuple[str, ...] = ()  # success, failure
    settings: tuple[str, ...] = ()

    def triggers(self) -> list[Assets]:
        """Returns the assets whose changes start the DAG."""
        return list(self.timetable.assets.leaves()) if self.timetable.assets else []


class ImportFailure(Struct, frozen=True):
    at: Place
    message: str
    missing_module: str = ""


class Notice(Struct, frozen=True):
    """Reports a use of something that Airflow 3 has changed."""

    at: Place
    message: str
    remedy: str


class Description(Struct, frozen=True):
    dags: tuple[Dag, ...] = ()
    errors: tuple[ImportFailure, ...] = ()
    notices: tuple[Notice, ...] = ()


class Findings:
    def __init__(self) -> None:
        self.problems: list[FileProblem] = []
        self.warnings: list[FileProblem] = []

    def refuse(self, item: Dag | Task, message: str, remedy: str = "") -> None:
        self.problems.append(_problem(item, message, remedy))

    def warn(self, item: Dag | Task, message: str, remedy: str = "") -> None:
        self.warnings.append(_problem(item, message, remedy))


def _problem(item: Dag | Task, message: str, remedy: str) -> FileProblem:
    return FileProblem(*item.at, 0, f"{'DAG' if isinstance(item, Dag) else 'task'} {item.id}", message, remedy)


def duration(seconds: float) -> str:
    """Formats seconds as a manifest's duration, in milliseconds."""
    return f"{round(seconds * 1000)}ms"
