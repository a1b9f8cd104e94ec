"""Manages users' accounts and credentials. `state` has the commands, `directory` collects what belongs to each person,
and `removal` says what a removal ends. `links` builds invitations' links. `api` serves the RPCs, and `login_api` those
that need no credential."""
