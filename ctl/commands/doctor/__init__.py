"""Implements `doctor`, which checks the health of coordinators, nodes and workloads."""
