"""Runs the `job` steps of workflows. Each attempt is an ordinary job, which `spec.step` ties to its run.

jobs, plan, results   pure: an attempt's job, which jobs to create or remove, and the event for a node's report
early                 pure: the job that starts ahead of its attempt
survivors             pure: the suspended attempts that may still succeed beside the current one
controller            on the leader: carries out the plan
reports, logs, api    what nodes send and fetch, and the logs for users
state                 the table of log tails, and its command
"""
