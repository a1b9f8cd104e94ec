"""Compiles Airflow's DAGs to ordinary workflow manifests. Pure, and without Airflow.

`cloudless.airflow_runtime.describe` writes a `description` of the files. `dags` makes a workflow of each DAG, with
`schedules` for its starts and `tasks` for its steps. `identity` reads Airflow's ids back from a compiled graph.
"""
