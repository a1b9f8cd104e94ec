"""Implements the gateway of private devices, which runs only on a labelled node.

devices    the coordinator's table, checked, and its copy on disk
wireguard  the link and its peers, in the kernel or in wireguard-go
rules      the nftables tables that confine devices to their namespaces
names      the DNS answers for devices
gateway    keeps all of these in sync, and reports

The link and the tables outlive the agent. A device's connection takes the same path to a virtual IP as a replica's.
"""
