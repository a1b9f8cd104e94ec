"""Implements `machine`, which installs Cloudless on other machines over SSH.

command        `init`, `add`, `move` and `remove`
relocation     the steps of `move`
former         disables the coordinator that `move` leaves behind
quorum         keeps laptops out of a quorum
roles          makes a machine a coordinator or a node, and waits for the result
installation   chooses the release, copies it and runs its installer
survey         reads what a machine is, and which fabric it belongs to
ports          finds the closed port behind an unreachable coordinator
ssh            runs scripts through the user's `ssh`
"""
