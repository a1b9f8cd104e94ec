"""Decides what is a problem in a fabric.

`find.find_problems` is a pure function from `Facts`, the API's own messages, to a list of `Problem`. The coordinator
serves its result as `ListProblems`. `cloudlessctl` calls it on what it has listed or watched, which also works with
coordinators that lack that RPC. `coordinator_checks` compares the coordinators' answers for `doctor`.

To add a rule, write `problems(facts)` in a new module of `rules`, and add it to `find.RULES`. If it needs another list,
add a field to `Facts` and an entry to `SOURCES`.
"""
