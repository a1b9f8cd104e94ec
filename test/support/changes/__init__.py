"""The model test of changes: random sequences of operations on one project, through every entry point.

    source        the user's files, as a Compose project or as manifests
    entry_points  the ways to deploy them
    project       what the user knows: the data that was written, and what each step asked for
    audiences     whom the user has asked to let in
    operations    the steps, and `disturbances` the faults around them; add a new feature's operations here
    guarantees    the checks after each step; they observe the fabric, and never ask the planner
    visits        those on who gets in; `sites` has the real proxy and its visitors
    stage         what the test needs of a fabric; `simulated` and `real` provide it
    sequence      runs one seed; `mutants` shows that it finds known bugs

Besides the four guarantees, the checks cover four properties: a volume has one writer of a program, every route
answers, no way leads around a restriction unless the user agreed, and mounted files are the source's or are named.

`python -m cloudless.testing.changes --seed N` replays a simulated sequence, with the output of each command.
"""
