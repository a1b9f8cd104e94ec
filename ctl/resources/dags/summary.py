"""Tells the user what of a project is in its image, and what is not taken over."""

import os
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping

from cloudless.airflow_runtime import AIRFLOW_VERSION, PROJECT, SETTINGS
from cloudless.airflow_runtime.compat import changes
from cloudless.ctl.resources.dags import stated_settings
from cloudless.ctl.resources.dags.earlier import ALL_FILES
from cloudless.ctl.resources.dags.files import Bundle
from cloudless.ctl.resources.dags.ignoring import has_password, has_secret
from cloudless.ctl.resources.dags.project import DAGS, MOUNTS
from cloudless.ctl.resources.dags.text import text_of

_NAMED_MAX = 6
_INTERVALS = "AIRFLOW__SCHEDULER__CREATE_CRON_DATA_INTERVALS"


def listed(names: Iterable[str], limit: int = _NAMED_MAX) -> str:
    """Joins the distinct names with commas, and says how many more there are beyond `limit`."""
    every = list(dict.fromkeys(names))
    return ", ".join(every[:limit]) + (f" and {len(every) - limit} more" if every[limit:] else "")


def notes(bundle: Bundle, stored: Mapping[str, Collection[str]]) -> Iterator[str]:
    """Yields the notes and warnings about a project. `stored` has the keys that the fabric has, by the name of their
    secret or config map."""
    yield from _contents(bundle)
    setup, packages = bundle.setup, bundle.packages
    if packages.is_assumed:
        what = "the project names no version of Airflow, and its code is that of Airflow 2"
        yield f"note: {what}; `apache-airflow==VERSION` in requirements.txt states another"
    if packages.version:
        loosened = f", and other versions of {listed(packages.unpinned)}" if packages.unpinned else ""
        yield f"note: the project is for Airflow {packages.version}, and gets {AIRFLOW_VERSION}{loosened}"
    if packages.differences:
        yield f"warning: tasks get {', '.join(packages.differences)}"
    for setting, remedy in changes.SETTINGS.items():
        name = f"AIRFLOW__{setting.replace('.', '__')}".upper()
        if remedy and setup.value(name).lower() not in ("", "false"):
            stated = setup.environment[name]
            line = text_of(stated.file).lower().partition(setting.partition(".")[2])[0].count("\n") + 1
            yield f"warning: {os.path.relpath(stated.file)}:{line}: Airflow 3 has removed {name}; {remedy}"
    if packages.version[:1] in ("1", "2") and _INTERVALS not in (*setup.environment, *stored.get(SETTINGS, ())):
        yield "note: as in that version, schedules have data intervals: a run's `ds` is the start of its interval"
    if setup.services:
        what = f"the Compose file is not applied, and neither are its services {listed(setup.services)}"
        yield f"note: {what}; `cloudlessctl compose up SERVICE` runs one for the tasks"
    if unused := stated_settings.of_servers(setup):
        names = listed(key.split("__", 1)[1] for key in unused)
        yield f"note: settings of Airflow's own servers have no effect: {names}"
    yield from (f"warning: {warning}" for warning in setup.warnings)
    if setup.packages:
        remedy = "set CLOUDLESS_AIRFLOW_BASE to an image that has them"
        yield f"warning: system packages are not installed: {listed(setup.packages)}; if tasks need them, {remedy}"
    wanted = bundle.confidential()
    if missing := {
        key: value for name, keys in wanted.items() for key, value in keys.items() if key not in stored.get(name, ())
    }:
        command = f"cloudlessctl workflow import-settings {shlex.quote(os.path.relpath(bundle.root))}"
        what = f"{listed(missing)} of {listed(value.file.name for value in missing.values())}"
        yield f"warning: tasks do not get {what}, which may be confidential; `{command}` stores them as secrets"
    for name, slots in setup.pools.items():
        command = f"cloudlessctl workflow pool {shlex.quote(name)} --slots {shlex.quote(slots or '1')}"
        yield f"note: airflow_settings.yaml has a pool, which `{command}` creates"


def _contents(bundle: Bundle) -> Iterator[str]:
    """Yields the notes and warnings about which files the image has, and which are left out."""
    found = bundle.contents
    tops = sorted({"".join(name.partition("/")[:2]) for name in found.files} - {f"{MOUNTS}/"})
    tops += [link for link, name in found.links.items() if name.startswith(f"{MOUNTS}/")]
    if tops != [f"{DAGS}/"] or found.left_out:
        yield f"note: the image has {listed(tops, 3 * _NAMED_MAX)} at {PROJECT}"
    if found.further:
        what = f"the project was applied before, and its image does not get {listed(found.further, 5 * _NAMED_MAX)}"
        yield f"note: {what}. Apply it once with {ALL_FILES}=1 to add them, for all namespaces to read"
    if exposed := [name for name, path in found.files.items() if has_password(path) or has_secret(path)]:
        what = f"all namespaces can read the image, and these files seem to have credentials: {listed(exposed)}"
        yield f"warning: {what}; move those into a secret, or list the files in .dockerignore"
    if found.from_outside:
        yield f"note: the image has files that are linked from outside the project: {listed(found.from_outside)}"
    if found.ignored_dags:
        what = f"DAG files are in the image although git or Docker ignores them: {listed(found.ignored_dags)}"
        yield f"warning: {what}; list them in .airflowignore too"
    reasons: dict[str, list[str]] = {}
    for path, reason in found.left_out.items():
        shown = os.path.relpath(path, bundle.setup.base)
        reasons.setdefault(reason, []).append(f"{shown}/" if os.path.isdir(path) else shown)
    if reasons:
        parts = "; ".join(f"{listed(names, 3 * _NAMED_MAX)} ({reason})" for reason, names in sorted(reasons.items()))
        yield f"note: left out: {parts}. `!PATH` in .dockerignore adds a file, for all namespaces to read"
