"""Keeps the log archive, and reads the logs of many replicas as one (ADR 0073).

Agents send lines to the `intake`, which writes them to the `archive` every few seconds as one recent `segments` object.
On the leader, `compaction` regroups those by workload and keeps the bucket below its quota. A coordinator cannot dial
holders, so chunks pass through a node's `relay`. A `query` selects `sources`, which are segments and the logs on
nodes, and `merging` orders their lines.
"""
