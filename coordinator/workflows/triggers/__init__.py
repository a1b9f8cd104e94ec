"""Starts and continues workflow runs, and records what runs leave behind. All of its state is in engine records.

records                       the stored formats
agenda, catalog               derived on every coordinator: one sorted index of times, and lookups
schedules, timers, backfills  start runs at times; `dates` finds the runs that a due time already has
queueing, deadlines           `maxActiveRuns` and `due`
messages, correlation         publish, buffer and deliver messages
datasets, lineage             last writes and freshness; the graph of datasets
dataset_starts, partitions    start runs when datasets or their partitions change
pools                         grant slots to waiting tasks
loop                          connects these to an engine, and does what is due on the leader
"""
