"""The model test's disk faults: random commands, schedules and faults on one volume with a standby and snapshots.

    fabric     the coordinator's own state machine and planners in virtual time, with nodes that run the real workers
               on real file systems
    faults     a flipped bit, a missing file, a failed file system and a full disk, on each kind of copy
    commands   what the application, the user and time do
    offsite    the volume's app, changes of the off-site target, and restores on a fresh fabric; `target` is the bucket
    sequence   runs one seed, and checks after each step that no last good copy of a file is gone

`python -m cloudless.testing.changes.disks SEED` replays a sequence.
"""
