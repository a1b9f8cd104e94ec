"""Provides pure functions on workload records: rollouts, runs, priorities, resources and shared host ports.

May import: only `cloudless.core`, because `state` builds its indexes with these.
"""
