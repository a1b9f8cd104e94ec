"""Control loops that run on the leader: they watch the store, call a pure reconciler and propose its plan.

May import: `store` and the layers below it.
"""
