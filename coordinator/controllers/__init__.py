"""Contains the leader's control loops, which watch the store, call a pure reconciler and propose its plan.

May import: `store` and the layers below it.
"""
