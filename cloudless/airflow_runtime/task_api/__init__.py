"""Answers the requests that Airflow's task runner would send to its API server. Start at `supervisor`."""
