"""Feeds the warm replicas of batch steps with items, and sends their results.

feeders    keeps one feeder for each such replica of the node
feeder     asks for items, decides when each starts, and reports; it touches no file
estimates  how long items and their transfers take, and how many to fetch ahead
runner     stages items and stores their results
slots      starts them in their views, and takes them out
script     the shell script that starts an item
venv       its virtual environment, in which Python reports what it misses
transfers  reads files through the cache, and serves them to other nodes
routes     chooses between the client, other nodes and the coordinators; it touches no file
directory  the directory that the agent shares with the replica
views      what an item sees of the user's files, and what it has done to them
result     the archive that goes back

The replica runs only a shell loop, `agent/runtime/batch_shell.py`, so any image with `sh` will do. Nothing is
journaled: a restarted agent finds the items in the directory.
"""
