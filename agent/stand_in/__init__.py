"""Implements the stand-in: a process that answers DNS queries and carries the overlay while the agent restarts (ADR
0064).

An agent that is asked to stop starts one from its own release, and passes it the open sockets and the TUN device. The
next agent gets copies of them, and pauses the stand-in when it is ready itself. If that agent dies, the stand-in
resumes. It exits once an agent has run for some minutes, so an idle node has none.

`link` is the agent's side, `process` the program, and `protocol` their messages.
"""
