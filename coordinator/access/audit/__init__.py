"""Keeps the audit log on a coordinator. `rpc.interceptors.audit` decides what is recorded, and `fsm.apply.audit`
appends the records.

- `recorder` batches the records of calls that write no log entry of their own.
- `aggregation` counts repeated calls, and limits the records of denials.
- `checkpoints` signs the chain and prunes it.
- `queries` reads it.
"""
