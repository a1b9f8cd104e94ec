"""Takes the off-site snapshots of buckets.

runner     in the storage process: claims a snapshot that is due, starts its worker, and serves that one's reads
worker     the process of one snapshot, and its side of the connection to the runner
copier     writes the snapshot, with checkpoints from which any node can continue
retention  deletes the snapshots that the policy no longer keeps
"""
