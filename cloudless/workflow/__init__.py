"""Implements workflows without I/O: the `engine` that advances a run, and the `expressions` that it evaluates.

`step_jobs` has the definitions that coordinators and agents share for steps that run as jobs. `batches`, with
`placeholders` and `artifacts`, has those for steps whose items run in warm containers.

May import: `core` and `errors`.
"""
