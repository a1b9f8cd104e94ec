"""Implements the Run type: one execution of a workflow. The runs of jobs and crons are part of their workload."""
