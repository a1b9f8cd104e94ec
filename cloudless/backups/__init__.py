"""Manages the copies that protect a fabric's data.

control_plane  backups and recovery copies of the coordinators' state
repository     the stored format of the snapshots of volumes and buckets
protection     which data has copies, and what the loss of each machine would cost
"""
