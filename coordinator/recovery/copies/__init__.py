"""Ships recovery copies. The leader encrypts each file once, and every place mirrors those files.

plan      pure: the choice of holders, and the files that a place lacks or no longer needs
chain     writes the bases and segments of one term to the outbox
places    a node and the external bucket, behind one interface
mirror    keeps one place current
holders   keeps a mirror for each chosen node, and informs and cleans up the other nodes
shipper   the leader's loop, which runs all of these
"""
