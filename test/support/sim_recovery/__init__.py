"""Simulates the loss of all coordinators and the recovery from nodes, once or twice, while the lost ones may return.

    machines   coordinators with the real fence, and the checks that watch them
    copies     a model of the shipping of recovery copies; their retrieval and replay are real
    scenario   runs one seed
    mutants    known bugs in the choice of the copy and in the fence

`python -m cloudless.testing.sim_recovery FIRST [COUNT]` runs seeds.
"""
