"""The Policy kind: storage and its API. `core.policy` evaluates policies, for admission and for the scheduler."""
