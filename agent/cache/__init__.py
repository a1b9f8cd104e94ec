"""Caches the files of batches on a node, for later batches.

`contents` stores them by namespace and digest. `upkeep` keeps them within the owner's terms and the disk's free space.
"""
