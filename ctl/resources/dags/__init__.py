"""Reads Airflow's DAG files: finds them (`files`), has Airflow import them (`interpreter`), and compiles them."""
