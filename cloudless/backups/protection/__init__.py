"""Decides which data has copies, and what the loss of each machine would cost.

`report.backup_status` is a pure function of the same `Facts` as `cloudless.problems`. The coordinator serves its
result to `cloudlessctl backup status` and the console. `machines` groups the nodes and coordinators, and `data` lists
the copies of each resource and which of them survive a loss.
"""
