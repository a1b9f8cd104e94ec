"""Reads the profiles of a dbt project, for their adapters and for the passwords that no image may hold."""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import yaml

from cloudless.ctl.resources.dags.ignoring import PASSWORD
from cloudless.ctl.resources.dags.setup import Stated
from cloudless.ctl.resources.dags.text import text_of

_ADAPTERS: Final = ("bigquery", "clickhouse", "databricks", "duckdb", "postgres", "redshift", "snowflake", "trino")


@dataclass(slots=True)
class Profiles:
    packages: set[str] = field(default_factory=set)
    passwords: dict[str, Stated] = field(default_factory=dict)  # by the name of the variable that stands for each
    texts: dict[str, str] = field(default_factory=dict)  # of the files that had passwords, by name in the project


def profiles_in(files: Mapping[str, Path]) -> Profiles:
    """Returns the adapter packages and passwords of the project's `profiles.yml` files, and their texts without
    passwords."""
    found = Profiles()
    for name, path in ((name, path) for name, path in files.items() if path.name == "profiles.yml"):
        text = text_of(path)
        found.packages |= {f"dbt-{adapter}" for adapter in _ADAPTERS if re.search(rf"\btype: *['\"]?{adapter}\b", text)}
        try:
            profiles = yaml.safe_load(text)
            places = list(_passwords(profiles, name.removesuffix(path.name)))
        except yaml.YAMLError, RecursionError, ValueError:
            found.texts |= {name: "# The original is not valid YAML.\n"} if PASSWORD.search(text) else {}
            continue
        for settings, key, place in places:
            variable = "DBT_ENV_SECRET_" + re.sub(r"[^A-Z0-9]+", "_", place.upper()).strip("_")
            if "env_var" not in str(settings[key]):  # an alias leads to the same settings again
                found.passwords[variable] = Stated(str(settings[key]), path, is_private=True)
                settings[key] = f"{{{{ env_var('{variable}') }}}}"
                found.texts[name] = yaml.safe_dump(profiles, sort_keys=False)
    return found


def _passwords(settings: Any, place: str) -> Iterator[tuple[dict[Any, Any], Any, str]]:
    """Yields the mapping, key and place of each literal password in nested settings."""
    for key, value in settings.items() if isinstance(settings, dict) else ():
        if isinstance(value, str | int) and PASSWORD.search(f"{key}: {json.dumps(value)}"):
            yield settings, key, f"{place}_{key}"
        yield from _passwords(value, f"{place}_{key}")
