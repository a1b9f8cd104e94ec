"""Stores artifacts, the inputs and results of batches, on the coordinators' disks, which every node and client reaches.

files    the parts on this coordinator's disk
copies   keeps each part on two coordinators, and finds it on any
api      ArtifactService
sweeper  deletes what no workflow needs any more

The log does not list them, and backups do not contain them. Whoever misses one makes it again.
"""
