"""Persistent volumes on this node's disk.

A volume is a journalled file system (`filesystems`) in a preallocated file, mounted from a loop device (`loop`).
`store` creates, mounts, grows and deletes them. `agent/core/volumes.py` decides when. `fs_group` and `copy_from`
prepare their files for a container.
"""
