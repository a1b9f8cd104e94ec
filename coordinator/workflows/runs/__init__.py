"""Implements workflow runs: the replicated state around `workflow.engine.advance`, and the loops that feed it events.

commands, records, tables, apply, versions, state   what the log carries and stores; apply evaluates nothing
transaction, admission, starts, effects             pure decisions over several runs
deferral                                            how a decision goes on after a computation in a thread
index, committer, polling, engine                   on every coordinator: lookups, batched commits, leases
scheduler                                           on the leader: timers and effects
"""
