"""Updates apps to the new images of their tags, and rolls them back if those fail.

    Pulling -> Copying -> Stopping -> Snapshotting -> Verifying -> Succeeded
       '----------'----------'-------------'-> Aborted    '-> Reverting -> Restoring -> Recovering -> RolledBack, Failed

An app without volumes is not stopped: it goes from Pulling to Verifying, and from there to Recovering. The phase is
stored in the app. Each step is one log entry, which a pure function plans from the state alone, so any leader can take
the next one.

starting    which images are new, and whether an update may begin
advancing   the steps up to the verdict on the new images; `verdict` gives it from `health`
reverting   the steps back
draft       collects the commands of one step; `state` applies the one that is specific to updates
volumes     the volumes of an update, and the retention of their snapshots
plan        chooses between a step, the schedule and retention
controller  the leader's loop; `images` asks the nodes

Every other change takes the same steps, but stops no more than it replaces, and blocks no later write:

preparing   the pulls before any workload's rollout, also outside apps; `revision_snapshots` follows them
trial       the verdict on an applied revision. Each of the two has its `_loop`
"""
