"""The object store on a node. It runs in a process of its own, so that hashing and syncing never delay a heartbeat."""
