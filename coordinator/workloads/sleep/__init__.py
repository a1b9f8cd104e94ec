"""Scales to zero: `groups` decides which workloads may sleep, and `controller` puts them to sleep on the leader.

A sleep is a stop (`core.stops`). Any coordinator ends it when a node reports a waiting connection (`core.waking`).
"""
