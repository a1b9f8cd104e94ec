"""Defines the records of workflows and runs in the replicated state.

It is pure, and every layer of the coordinator may import it.
"""
