"""Holds the agent's pure decisions: each replica's next step, probe schedules, leases, eviction and service routing.

`plan.plan` compares the assignments with the replicas found on the node, and decides whether to start, adopt, stop or
remove each. `replica.step` then drives one replica: it takes events (runtime changes, probe results, timers, evictions,
holds) and returns effects (create the sandbox, start, stop, probe, report). The supervisor executes the effects and
feeds the results back. The simulator runs the same code.

May import: `runtime_api`.
"""
