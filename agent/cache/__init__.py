"""The files of batches that a node keeps for later ones.

contents  stores them by namespace and digest
upkeep    keeps them within the owner's terms and the disk's free space
"""
