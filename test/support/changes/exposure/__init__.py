"""The model test's part for routes, logins, devices and removals.

A real coordinator takes the commands, and the real HAProxy serves its tables on loopback. After each step a stranger,
a colleague in the office, a guest, the guest's phone and a viewer request every URL.

    fabric      the coordinator, the proxy and the visitors
    model       the user's files, and whom the user has asked to let in
    operations  the steps
    sequence    runs one seed, and checks the guarantees

`python -m cloudless.testing.changes.exposure SEED...` replays sequences, with the output of each command.
"""
