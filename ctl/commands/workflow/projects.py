"""Commands for an Airflow project as a whole."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.output.table import safe
from cloudless.errors import InvalidArgument


@command("import-settings")
def import_settings(
    app: App,
    *,
    directory: Annotated[str, typer.Argument(metavar="DIRECTORY", click_type=options.PathType())],
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Also replace the keys that exist.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Store the connections, variables and passwords of an Airflow project as secrets.

    It reads the project's Compose file, Dockerfile, .env and airflow_settings.yaml, and runs nothing. Whatever may be
    confidential goes into the secrets `airflow-connections`, `airflow-variables` and `airflow`, which all DAGs of the
    namespace get. `apply` puts the other settings into the project's image.

    \b
    cloudlessctl workflow import-settings .
    cloudlessctl workflow import-settings dags/ --overwrite
    """
    from cloudless.ctl.resources.dags import files, stated_settings, stored_settings

    try:
        bundles, _ = files.divide([directory], recursive=False)
    except OSError as error:
        raise InvalidArgument(f"cannot read {error.filename}: {error.strerror}") from None
    if not bundles:
        raise InvalidArgument(f"{directory} has no DAG files", remedy="name the project's directory, or its dags/")
    stored, items = stored_settings.read(app), []
    for warning in bundles[0].setup.warnings:
        app.note(safe(f"warning: {warning}"))
    for name, stated in stated_settings.for_secrets(bundles[0].setup).items():
        kept = set() if overwrite else stored.keys()[name]
        if values := {key: each.value.encode(errors="replace") for key, each in stated.items() if key not in kept}:
            stored_settings.put(app, stored, name, values)
        items += [
            {"secret": name, "key": key, "file": str(x.file), "stored": key in values} for key, x in stated.items()
        ]
    if format != "table":
        formats.print_data(app, format, {"items": items})
        return
    for each in items:
        outcome = "stored" if each["stored"] else "exists, and is kept without --overwrite"
        app.print(safe(f"secret/{each['secret']}: {each['key']} {outcome}"))
    if not items:
        app.note("the project states no confidential settings")
