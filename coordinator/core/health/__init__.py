"""Makes pure node health decisions: failure detection, reliability, online hours and duplicate identities.

May import: `state` and the other modules of `core`, but none of its subpackages.
"""
