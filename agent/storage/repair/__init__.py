"""A holder's part in repair (ADR 0047). It changes only its own disk, and reports only about that.

worker       asks the coordinators for work, and runs the loops below
batches      makes the copies and shards of a batch
comparison   anti-entropy: compares the disk with the metadata, and discards garbage
scrub        reads and verifies every chunk
pacing       limits bytes per second
"""
