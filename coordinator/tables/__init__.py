"""Keeps the on-disk tables: rows that the log determines, in one SQLite file on each coordinator.

    DIR/tables/tables.db    the rows, and the index of the last entry whose changes they contain

Apply emits row changes (`core.disk_table`). `tables` queues them on the event loop, and `file` writes them in batches
in a thread, through `statements`. `view` runs queries, and `copies` carries the file to other members and to backups.
Only `database` touches a real disk; `cloudless.testing.fakes.database` simulates it. `offline` serves coordinators that
do not run.

The file fits a state if it has reached `State.rows_index`. It may be ahead of the state, as after a restart: it holds
committed entries only, and skips entries that are applied again.

May import: `wal`, `fsm` and `core`.
"""
