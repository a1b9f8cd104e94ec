"""The steps of the `orders` workflow, except that of Spark: `python -m pipeline STEP`.

A step's input has the arguments of its function. It replaces the rows of that file, so a step that runs twice has the
effect of one. Clean orders are written to a branch, checked there, and only then published.
"""

from __future__ import annotations

import json
import os
import sys
import warnings
from pathlib import Path
from typing import Any

import history
import psycopg
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import csv, fs
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.expressions import EqualTo
from sqlalchemy import URL

BUCKET = os.environ["CLOUDLESS_BUCKET"]
DATABASE = URL.create("postgresql", "postgres", os.environ["PGPASSWORD"], "postgres", database="postgres")
CLEAN = "clean.orders"
AUDIT = "audit"  # a branch of it
COLUMNS = {
    "order_id": pa.int64(),
    "day": pa.date32(),
    "product": pa.string(),
    "quantity": pa.int64(),
    "price_cents": pa.int64(),
}


def ingest(file: str) -> dict[str, Any]:
    store = fs.S3FileSystem(
        endpoint_override=os.environ["AWS_ENDPOINT_URL"],
        region=os.environ["AWS_REGION"],
        access_key=os.environ["AWS_ACCESS_KEY_ID"],
        secret_key=os.environ["AWS_SECRET_ACCESS_KEY"],
    )
    options = csv.ConvertOptions(column_types=COLUMNS, strings_can_be_null=True)
    with store.open_input_stream(f"{BUCKET}/incoming/{file}") as source:
        orders = csv.read_csv(source, convert_options=options)
    # An unknown column is text: a guessed type could differ from file to file.
    orders = orders.cast(pa.schema((name, COLUMNS.get(name, pa.string())) for name in orders.column_names))
    return write("raw.orders", file, orders.append_column("file", pa.repeat(file, len(orders))))


def transform(file: str) -> dict[str, Any]:
    orders = read("raw.orders", file).select([*COLUMNS, "file"])
    products = pc.utf8_lower(pc.utf8_trim_whitespace(orders["product"]))
    orders = orders.drop_columns("product").append_column("product", products)
    orders = orders.group_by(orders.column_names).aggregate([])  # without duplicates
    amounts = pc.multiply(orders["quantity"], orders["price_cents"])
    return write(CLEAN, file, orders.append_column("amount_cents", amounts), branch=AUDIT)


def check(file: str, snapshot: str, run: int) -> dict[str, Any]:
    """Reports what it finds, and leaves the decision to the step's `checks`."""
    import great_expectations as gx  # takes seconds, and only this step needs it

    suite = gx.ExpectationSuite(
        name="orders",
        expectations=[
            gx.expectations.ExpectColumnValuesToBeUnique(column="order_id"),
            gx.expectations.ExpectColumnValuesToNotBeNull(column="product"),
            gx.expectations.ExpectColumnValuesToBeBetween(column="quantity", min_value=1, max_value=1000),
        ],
    )
    context = gx.get_context(mode="ephemeral")
    context.variables.progress_bars = {"globally": False}
    asset = context.data_sources.add_pandas("lake").add_dataframe_asset("orders")
    frame = read(CLEAN, file, int(snapshot)).to_pandas()
    result = asset.add_batch_definition_whole_dataframe("file").get_batch({"dataframe": frame}).validate(suite)
    Path(os.environ["CLOUDLESS_FILES"], "validation.json").write_text(json.dumps(result.to_json_dict(), indent=2))
    results = {f"{x.expectation_config.kwargs['column']}: {x.expectation_config.type}": x for x in result.results}
    failed = sorted(name for name, each in results.items() if not each.success)
    measured = {"rows": len(frame), "mean amount_cents": frame["amount_cents"].astype(float).fillna(0).mean()}
    with connect() as connection:  # one transaction
        connection.execute(
            "CREATE TABLE IF NOT EXISTS quality_results (run bigint, file text, checked_at timestamptz DEFAULT now(),"
            " name text, value double precision, low double precision, high double precision, passed boolean,"
            " published boolean DEFAULT false, PRIMARY KEY (run, name))"
        )
        rows = [(name, each.result.get("unexpected_count"), None, None, each.success) for name, each in results.items()]
        for name, value in measured.items():
            low, high = history.usual_range(earlier_values(connection, name, file)) or (None, None)
            rows.append((name, float(value), low, high, low is None or bool(low <= value <= high)))
        connection.execute("DELETE FROM quality_results WHERE run = %s", (run,))
        connection.cursor().executemany(
            "INSERT INTO quality_results (run, file, name, value, low, high, passed)"
            " VALUES (%s, %s, %s, %s, %s, %s, %s)",
            [(run, file, *row) for row in rows],
        )
    return {
        "failed": failed,
        "unusual": [
            f"{name} is {value:g}, and usually {low:g} to {high:g}"
            for name, value, low, high, passed in rows
            if name in measured and not passed
        ],
        "report": os.environ["CLOUDLESS_FILES_URL"] + "validation.json",
    }


def earlier_values(connection: psycopg.Connection[Any], name: str, file: str) -> list[float]:
    """Of other files that were published, each once."""
    found = connection.execute(
        "SELECT value FROM (SELECT DISTINCT ON (file) value, checked_at FROM quality_results"
        " WHERE name = %s AND file != %s AND published ORDER BY file, checked_at DESC) latest"
        " ORDER BY checked_at DESC LIMIT %s",
        (name, file, history.VALUES),
    )
    return [value for (value,) in found]


def publish(snapshot: str, base: str, run: int) -> dict[str, Any]:
    """Moves the main branch to the snapshot that was checked, in one commit."""
    table = catalog().load_table(CLEAN)
    if table.metadata.current_snapshot_id not in (int(base), int(snapshot)):
        sys.exit(f"{CLEAN} has changed since this run wrote its branch; rerun from the step transform")
    table.manage_snapshots().set_current_snapshot(int(snapshot)).commit()
    with connect() as connection:
        connection.execute("UPDATE quality_results SET published = true WHERE run = %s", (run,))
    return {"snapshot": snapshot}


def load(file: str) -> dict[str, Any]:
    rows = [(file, each["day"], each["product"], each["cents"]) for each in read("mart.revenue", file).to_pylist()]
    with connect() as connection:  # one transaction
        connection.execute("CREATE TABLE IF NOT EXISTS revenue (file text, day date, product text, cents bigint)")
        connection.execute("DELETE FROM revenue WHERE file = %s", (file,))
        connection.cursor().executemany("INSERT INTO revenue VALUES (%s, %s, %s, %s)", rows)
    return {"rows": len(rows), "cents": sum(row[3] for row in rows)}


def connect() -> psycopg.Connection[Any]:
    return psycopg.connect(DATABASE.render_as_string(hide_password=False))


def catalog() -> SqlCatalog:
    """The catalog is in PostgreSQL and the tables are in the bucket, so each step can run on any node."""
    settings = {
        "uri": DATABASE.set(drivername="postgresql+psycopg").render_as_string(hide_password=False),
        "warehouse": f"s3://{BUCKET}/warehouse",
        "s3.endpoint": os.environ["AWS_ENDPOINT_URL"],
        "s3.region": os.environ["AWS_REGION"],
        "s3.resolve-region": "false",
        "s3.access-key-id": os.environ["AWS_ACCESS_KEY_ID"],
        "s3.secret-access-key": os.environ["AWS_SECRET_ACCESS_KEY"],
    }
    return SqlCatalog("lake", **settings)


def read(name: str, file: str, snapshot: int | None = None) -> pa.Table:
    return catalog().load_table(name).scan(row_filter=EqualTo("file", file), snapshot_id=snapshot).to_arrow()


def write(name: str, file: str, rows: pa.Table, branch: str = "main") -> dict[str, Any]:
    """Another branch starts again from `main`, so the rows of a file that failed its gate go no further."""
    lake = catalog()
    lake.create_namespace_if_not_exists(name.partition(".")[0])
    table = lake.create_table_if_not_exists(name, rows.schema)
    with table.update_schema() as schema:  # a new column is kept, and the step's `same-schema` check reports it
        schema.union_by_name(rows.schema)
    if table.current_snapshot() is None:  # a branch needs a snapshot to start from
        table.append(rows.schema.empty_table())
    base = table.metadata.current_snapshot_id
    if branch != "main":
        table.manage_snapshots().create_branch(base, branch).commit()
    table.overwrite(rows, overwrite_filter=EqualTo("file", file), branch=branch)
    # As text, because the ids exceed the integers that every reader of JSON keeps.
    return profile(rows) | {"snapshot": str(table.metadata.refs[branch].snapshot_id), "base": str(base)}


def profile(rows: pa.Table) -> dict[str, Any]:
    columns = {
        name: {"nulls": column.null_count, "distinct": pc.count_distinct(column).as_py(), **pc.min_max(column).as_py()}
        for name, column in zip(rows.column_names, rows.columns, strict=True)
    }
    return {"rows": len(rows), "schema": {each.name: str(each.type) for each in rows.schema}, "profile": columns}


if __name__ == "__main__":
    warnings.filterwarnings("ignore", "Delete operation did not match")  # a new file has no rows to replace
    step = {each.__name__: each for each in (ingest, transform, check, publish, load)}[sys.argv[1]]
    output = step(**json.loads(Path(os.environ["CLOUDLESS_INPUT"]).read_text()))
    Path(os.environ["CLOUDLESS_OUTPUT"]).write_text(json.dumps(output, default=str))
    sys.stdout.write(f"{sys.argv[1]}: {output}\n")
