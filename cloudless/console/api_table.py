"""Loads the API's HTTP routes and access rules. `cloudlessctl` cannot import the coordinator, which declares them, so
`cloudless.testing.generators.console_table` writes them to `api_table.json`."""

from functools import cache
from pathlib import Path
from typing import Final

import msgspec

from cloudless.transcoding.routes import Route

FILE: Final = Path(__file__).with_name("api_table.json")


class ApiTable(msgspec.Struct, frozen=True):
    routes: tuple[Route, ...]  # `method` is the RPC's bare name
    alike: tuple[tuple[str, ...], ...]  # the RPCs for users, grouped so that a user may call all of a group or none


@cache
def api_table() -> ApiTable:
    return msgspec.json.decode(FILE.read_bytes(), type=ApiTable)
