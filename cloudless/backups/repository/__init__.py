"""Implements the stored format of snapshots, which nodes write and `cloudlessctl` reads without a fabric.

`cipher` encrypts a chunk, `repository` packs chunks and writes a snapshot's root, and `manifest` lists a volume's
files. `about` describes a snapshot, and `prune` deletes unreferenced objects. With only a bucket and its password,
`catalog` finds the snapshots, `verification` checks them, and `tar_export` streams a volume's files.
`app_copies` stores an app, and `points` pairs it with its snapshots.
`paths` finds one path in them, and `damage` names the files that unreadable chunks touch.
`object_list` lists a bucket's objects, and `object_files` maps them to files.
"""
