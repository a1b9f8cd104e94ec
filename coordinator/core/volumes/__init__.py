"""Decisions about persistent volumes.

`inventory` lists the volumes of a node and their users, and `demand` tells the scheduler what a replica's volumes need.
"""
