"""A script for Airflow's interpreter. It writes its mappers as we describe them, and Airflow's own results."""

import importlib
import itertools
import json
import sys
from pathlib import Path

from airflow import sdk
from airflow.serialization.decoders import decode_partition_mapper
from airflow.serialization.encoders import encode_partition_mapper

PERIODS = ("Hour", "Day", "Week", "Month", "Quarter", "Year")
# A leap day, the turn of a year, and a skipped and a repeated hour in Berlin.
TIMES = ("2024-02-29T23:59:59", "2027-01-01T00:00:00", "2026-03-29T02:30:00", "2026-10-25T02:30:00")
KEYS = (*TIMES, *(f"{each}-0700" for each in TIMES), "us", "mars", f"us|{TIMES[0]}", "a|b|c")


def mappers():
    same, day, regions = sdk.IdentityMapper(), sdk.StartOfDayMapper(), sdk.SegmentWindow(["us", "eu", "apac"])
    berlin = {"timezone": "Europe/Berlin"}
    for period, options in itertools.product(PERIODS, ({}, berlin, berlin | {"input_format": "%Y-%m-%dT%H:%M:%S%z"})):
        yield (start := getattr(sdk, f"StartOf{period}Mapper")(**options))
        for length, direction in itertools.product(PERIODS, sdk.Window.Direction):
            parts = {"upstream_mapper": start, "window": getattr(sdk, f"{length}Window")(direction=direction)}
            yield sdk.RollupMapper(**parts)
            yield sdk.FanOutMapper(**parts, downstream_mapper=same if length == "Hour" else None)
    for policy in (sdk.WaitForAll(), sdk.MinimumCount(1), sdk.MinimumCount(-1)):
        yield sdk.RollupMapper(upstream_mapper=sdk.FixedKeyMapper("all"), window=regions, wait_policy=policy)
    week = sdk.FanOutMapper(upstream_mapper=day, window=sdk.WeekWindow())
    yield from (same, sdk.AllowedKeyMapper(["us"]), sdk.ProductMapper(same, day), sdk.ProductMapper(same, week))
    yield sdk.ChainMapper(week, sdk.StartOfMonthMapper(input_format="%Y-%m-%d", output_format="%b %y"))
    yield sdk.FanOutMapper(upstream_mapper=same, window=regions, downstream_mapper=same)


def outcome(mapper, key):
    """The keys, the window, and how many of its keys are enough. None after an error."""
    try:
        found = mapper.to_downstream(key)
        window = sorted(mapper.to_upstream(found)) if mapper.is_rollup else []
    except (ValueError, TypeError):
        return None
    enough = next(x for x in itertools.count() if not window or mapper.wait_policy.is_satisfied(x, len(window)))
    return [found] if isinstance(found, str) else sorted(set(found)), window, enough


if __name__ == "__main__":
    sys.path.append(sys.argv[1])
    described = importlib.import_module("runtime.partitions").described
    pairs = ((described(each), decode_partition_mapper(encode_partition_mapper(each))) for each in mappers())
    Path(sys.argv[2]).write_text(json.dumps([(ours, key, outcome(core, key)) for ours, core in pairs for key in KEYS]))
