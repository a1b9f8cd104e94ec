"""Runs batch steps: fan-outs whose items run in warm containers, one for each node that matches.

controller  the leader's loop that keeps the workload of the warm containers while a step has items
pools       pure: that workload
dispatch    pure: takes the results of a node, and chooses its next items
standing    pure: which nodes take items, and why the others do not
api         BatchService

An item is a task of the engine with a lease, as for a worker. Nodes ask for items, so a fast one does more.
"""
