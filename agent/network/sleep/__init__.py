"""Implements a node's part of scale to zero. Start at `node`.

`gate` decides how long a connection to a sleeping service waits. `holder` makes it wait, by keeping its SYN in a kernel
`queue`. `activity` measures how long the node's replicas have been without traffic.
"""
