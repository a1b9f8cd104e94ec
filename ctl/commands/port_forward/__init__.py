"""Implements `port-forward`, which forwards local ports to a replica."""
