"""Tracks a workflow's sources: the images that no registry has, and the settings that its DAG file has read.

keeper  the leader's loop that asks the nodes, has them fetch a copy, and records which have one
status  what `get`, `describe` and the problems show of both
"""
