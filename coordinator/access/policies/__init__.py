"""The Policy kind: storage and its API. `access.core.policy` evaluates policies, for admission and for the
scheduler."""
