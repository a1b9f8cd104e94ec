"""Copies a volume from node to node in rounds, for standbys and moves (ADR 0070).

In the agent, `rounds` gives each side's worker process a stream through a coordinator. `link` makes an encrypted
connection of it, direct if possible, which carries the frames of `wire`.

On the source, `sender` compares the volume with its `index` of what the copy holds. It sends the `blocks` that differ,
and a `plan` of the changed names and metadata. On the target, `receiver` keeps both in a `journal` until the round is
complete, and only then does `apply` change the copy. `state` records the round that the copy holds.
"""
