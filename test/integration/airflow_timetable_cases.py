"""Runs in Airflow's Python: `SCRIPT DIRECTORY OUTPUT STRIDE`. The directory has the runtime as the package `runtime`.

Writes the arguments of the SDK's classes, and the intervals that Airflow's cron timetable gives around clock changes.
"""

import inspect
import itertools
import json
import sys
from pathlib import Path

import pendulum
from airflow.sdk import DAG, BaseOperator, BaseSensorOperator
from airflow.timetables.interval import CronDataIntervalTimetable

sys.path.insert(0, sys.argv[1])
from runtime import timetables

CHANGES = {
    "Europe/Berlin": ("2025-03-30T01:00Z", "2025-10-26T01:00Z"),
    "America/New_York": ("2025-03-09T07:00Z", "2025-11-02T06:00Z"),
    "America/Santiago": ("2025-04-06T03:00Z", "2025-09-07T04:00Z"),
    "Australia/Lord_Howe": ("2025-04-05T15:00Z", "2025-10-04T15:30Z"),
    "Africa/Cairo": ("2025-04-24T22:00Z", "2025-10-30T21:00Z"),
}
TIMES = ("0 0", "30 2", "30 1", "30 23", "0 *", "*/20 *", "10 0-23", "15,45 1-3", "*/30 2", "0 */2", "0 2,3", "5/30 3")
DAYS = ("* * *", "* * MON", "? * 1-5", "*/2 * SUN", "1-31 * 1", "9,30 * */2", "L * *", "* * SUN#2")


def intervals(expression, zone, change):
    """The first two begin before the change."""
    timetable, start = CronDataIntervalTimetable(expression, zone), pendulum.parse(change).subtract(hours=3)
    runs = timetables._runs(timetable, timetable._get_prev(timetable._get_prev(start)))
    try:
        return [[int(each.timestamp() * 1000) for each in run.data_interval] for run in itertools.islice(runs, 14)]
    except ValueError:  # Airflow's own timetable stalls at this change
        return []


expressions = [f"{time} {days}" for time in TIMES for days in DAYS][:: int(sys.argv[3])]
chains = [
    (timetables._plain_cron(expression), zone, intervals(expression, zone, change))
    for expression in expressions
    for zone, changes in CHANGES.items()
    for change in changes
]
classes = (DAG, BaseOperator, BaseSensorOperator)
arguments = {each.__name__: list(inspect.signature(each.__init__).parameters) for each in classes}
Path(sys.argv[2]).write_text(json.dumps({"chains": chains, "arguments": arguments}))
