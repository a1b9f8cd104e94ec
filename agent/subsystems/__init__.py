"""Wires the parts of one agent together, as a core and its subsystems.

The core (`node`) is what no agent can do without: identity, journal, supervisor, session and the owner's terms. If it
fails, the agent exits. Everything else is a subsystem, and `catalogue` declares them all. A subsystem is probed first,
is imported when the node first uses it, and is off while the device denies it (`subsystem`).

Each part gets all that it needs in its constructor. Where two parts need each other, one gets a function that looks the
other up in the `Node` when it is called.
"""
