"""Takes every change of an app through one sequence, whoever made it.

    pull -> restore point -> the new revision runs -> its trial -> healthy, or the way back

preparing   the pulls before any workload's rollout, also outside apps
saving      the restore point; `revision_snapshots` takes its snapshots, and `retention` expires them
trial       the verdict on a revision; `verdict` gives it from `health`
way_back    what returns after a failure; `visitors` finds the data that no client has written
reverting   the steps back, which the restore of an app takes too

An update is a revision that the fabric makes from the new images of an app's tags. Its record reports on that revision,
and holds the state of any way back. Each step is one log entry, which a pure function plans from the state alone.

starting    which images are new, and whether an update may begin
advancing   makes its revision, and follows it
draft       collects the commands of one step; `state` applies those that are specific to this package
plan        chooses between a step and the schedule

`controller`, `preparation_loop` and `trial_loop` are the leader's loops, and `images` asks the nodes.
"""
