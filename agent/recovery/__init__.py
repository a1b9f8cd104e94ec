"""Keeps the node's recovery copy: the coordinators' state, encrypted to a key that the node does not have."""
