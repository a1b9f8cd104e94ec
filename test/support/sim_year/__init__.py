"""Simulates a year of a small fabric with default settings, in steps of four hours, and checks that it needs no admin.

    calendar     decides when each device, the coordinator and the user are away, and when the coordinator moves
    coordinator  the real CA, state machine, reconciler and certificate RPCs, behind a model of the network
    devices      the real renewal, readmission, lease and discovery decisions, around a model of the agent's loops
    scenario     runs the steps and checks them

docs/architecture.md lists what is real and what is modelled. `python -m cloudless.testing.sim_year` runs seeds.
"""
