"""Gives each slot of a warm replica a view of the user's files, and finds what an item has done in it.

base       what both kinds of view offer, and the trace of an item
source     asks the client about files, and stores their contents
archived   reads the files of a batch that an earlier release has stored
mounted    views at the user's own paths, in which an open waits for the content
mounts     the system calls for those
system     notices that an item there looks for a file of the user's system
network    tells how items there use the network, and keeps the copies of slow ones from it
server     the file system behind those, in a process of its own
stand_ins  views on all other nodes, in which an item starts again once a file that it opened has come
tree       one such copy of the project
watch      what an item has opened and changed there
lookups    the paths that it has looked up
beyond     what it has missed outside the project
compressed finds the path of its copy in a compressed result
"""
