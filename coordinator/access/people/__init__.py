"""People: invitations, passwords and removal.

`state` has the commands, `directory` collects what belongs to each person, and `removal` says what a removal ends.
`links` finds the console, which is the only page that asks for a password. `api` serves the RPCs; those that need no
credential are in `login`.
"""
