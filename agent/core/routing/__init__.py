"""Decides, without I/O, how the names and connections of replicas reach services and outside hosts."""
