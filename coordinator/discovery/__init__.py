"""Lets nodes, clients and other coordinators find this coordinator after its address has changed (ADR 0066).

`own_address` keeps the advertised addresses current. `announcer` answers mDNS queries, `caller` calls the nodes, and
`members` finds the other coordinators when all have moved at once.
"""
