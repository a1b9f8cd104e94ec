"""Lets DAG files for Airflow 1 and 2 run on Airflow 3. `changes` lists the differences."""
