"""Implements the operations of users on workflow runs. Only the last group knows of calls; the others take an `Engine`.

progress, views                 pure: the state of each step, and the messages that show a run
reading, listing, watching      find runs, live or finished
operations, people, workers     change runs; `repeats` makes a repeated request harmless
retention, state                delete what has expired
telemetry                       metrics and spans
api, run_api, task_api          the RPCs
"""
