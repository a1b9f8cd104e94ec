"""Turns bodies into encrypted chunks on holders, and back.

cipher    the chunk format: compression, encryption and names
erasure   4+2 shards of a chunk
writer    stores a body with a quorum of copies, and commits it under a valid ticket
reader    reads a range from copies or shards
"""
