"""Keeps the usage history of nodes, apps, workloads and replicas (ADR 0074), outside the replicated state.

collector    the loop that fetches the agents' samples
copies       fills gaps from the other coordinators
attribution  assigns a node's sample to series, and sums replicas to workloads and apps
history      the file, its thread and the handling of its failures
tiers        the SQL that adds samples, lowers their resolution and bounds their size
query        the SQL that reads a period
model        series, values and resolutions
"""
