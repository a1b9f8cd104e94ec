"""Deterministic simulation of the object store: `python -m cloudless.testing.sim_storage`.

Raft, the tables, the object service, storage sessions, repair, collection and the nodes' writers, readers and repair
workers are the real code. Disks and connections are fakes, and clients take the place of the S3 protocol.

profile       what a seed varies
fabric        sets up coordinators, nodes and the bucket
world         hosts, and calls between them
coordinators  a coordinator process
nodes         a storage process and its disk
clients       puts, copies, reads and deletes, with their history
faults        crashes, partitions, sleep, lost disks and drains
oracle        the checks
scenario      the phases of one run
seeds         the command line
mutants       known bugs that the checks must catch
"""
