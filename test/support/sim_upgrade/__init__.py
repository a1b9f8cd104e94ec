"""Simulates upgrades on the fabric of `cloudless.testing.sim`.

machines  a model of each machine's updater, and coordinators and agents that have one
scenario  one seed: a good or a bad release under faults, and the checks

The log, the sessions, the planner, the leader's loop and each coordinator's own loop are real.
"""
