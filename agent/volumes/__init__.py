"""Manages persistent volumes on this node's disk.

A volume is a journalled file system (`filesystems`) in a preallocated file, mounted from a loop device (`loop`).
`store` creates, mounts, grows and deletes them. `agent/core/volumes.py` decides when. `fs_group` and `copy_from`
prepare their files for a container. `other_disks` keeps such a file on another disk, `external` mounts the user's own
directories and shares, and `anchors` tells whether a disk is mounted. Without root, a volume is a `plain` directory.
"""
