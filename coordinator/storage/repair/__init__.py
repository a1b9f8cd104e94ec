"""Repairs, recodes and garbage-collects chunks (ADR 0047).

records      what the replicated state holds: batches, the last survey, sweeps and scrubs
state        the commands
fleet        which holders are online, away or gone
planning     what one chunk survives, and what to do about it
queries      reads the chunk tables in pages
survey       sums up all chunks, and finds those that need work
controller   the leader's loop: surveys, hands out batches, drops copies and begins sweeps
holder_calls the calls of the holders' workers
api          RepairService
"""
