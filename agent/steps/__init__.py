"""The node's part of a workflow's `job` step. `runtime.step_variables` prepares the replica.

reporter   sends the result when the replica has ended, and its logs before it is removed
outputs    reads what the step has written, which is not trusted
uploads    stores logs and files in the workflow's bucket, in a process of its own
"""
