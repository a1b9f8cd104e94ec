"""Implements cloudlessctl, the command-line client of the fabric.

`main` is the entry point and `cli` the command tree. Each module in `commands` is imported only when its command runs,
which keeps startup fast. A command receives an `App`: settings, output streams and the API client from `client`.
`resources` describes each resource kind, `output` formats results and `terminal` handles streams and signals.
Scheduling and policy decisions belong to the coordinator.

May import: the shared `cloudless` packages, but neither `agent` nor `coordinator`.
"""
