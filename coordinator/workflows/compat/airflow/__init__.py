"""Serves Airflow 3's REST API for workflows: a DAG is a workflow, a task is a step, and its XCom is the step's output.

api, search, instances        the RPCs for the reads that no other service has
routes                        the table of routes; those below only translate, and call RPCs
dags, dag_runs, tasks, clearing
parameters, refusals, views   Airflow's query parameters, error bodies and response bodies
"""
