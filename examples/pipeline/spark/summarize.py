"""The PySpark step of the `orders` workflow: sums up the clean orders of one file in the Iceberg table mart.revenue."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sql

TABLE = "lake.mart.revenue"


def session() -> SparkSession:
    """Iceberg's JDBC catalog uses the same tables in PostgreSQL as PyIceberg's SQL catalog of the same name."""
    catalog = {
        "type": "jdbc",
        "uri": "jdbc:postgresql://postgres/postgres",
        "jdbc.user": "postgres",
        "jdbc.password": os.environ["PGPASSWORD"],
        "warehouse": f"s3://{os.environ['CLOUDLESS_BUCKET']}/warehouse",
        "io-impl": "org.apache.iceberg.aws.s3.S3FileIO",
        "s3.endpoint": os.environ["AWS_ENDPOINT_URL"],
        "s3.path-style-access": "true",
    }
    settings = {
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        **{f"spark.sql.catalog.lake.{name}": value for name, value in catalog.items()},
        "spark.sql.shuffle.partitions": "2",
        "spark.ui.enabled": "false",
        "spark.log.level": "WARN",
    }
    return SparkSession.builder.config(map=settings).getOrCreate()


def summarize(spark: SparkSession, file: str) -> dict[str, Any]:
    of_file = sql.col("file") == file
    orders = spark.table("lake.clean.orders").where(of_file)
    totals = orders.groupBy("file", "day", "product").agg(sql.sum("amount_cents").alias("cents"))
    if spark.catalog.tableExists(TABLE):
        totals.writeTo(TABLE).overwrite(of_file)
    else:
        totals.writeTo(TABLE).partitionedBy(sql.col("file")).create()
    return profile(spark.table(TABLE).where(of_file))


def profile(rows: DataFrame) -> dict[str, Any]:
    """Has the same fields as `pipeline.profile`."""
    columns = (
        sql.struct(
            sql.count_if(sql.isnull(name)).alias("nulls"),
            sql.count_distinct(name).alias("distinct"),
            sql.min(name).alias("min"),
            sql.max(name).alias("max"),
        ).alias(name)
        for name in rows.columns
    )
    found = rows.agg(*columns).first().asDict(recursive=True)
    return {"rows": rows.count(), "schema": dict(rows.dtypes), "profile": found}


if __name__ == "__main__":
    output = summarize(session(), json.loads(Path(os.environ["CLOUDLESS_INPUT"]).read_text())["file"])
    Path(os.environ["CLOUDLESS_OUTPUT"]).write_text(json.dumps(output, default=str))
