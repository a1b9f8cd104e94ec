"""A real Airflow as the judge of DAG files. `scripts/install-airflow` puts it under build/."""
