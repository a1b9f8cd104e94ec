"""Implements the node's part of a workflow's `job` step. `runtime.step_variables` prepares the replica."""
