"""Shows the user's files to the nodes of a batch.

project  the files as they were when the batch began
contents the contents that a client supplies, by digest
layout   the directories that a view takes from this machine
named    what a command names or imports, which goes along before anything asks for it
access   what a machine that is not the user's own may have
reads    the variables that a file may read
answers  what nodes are told
"""
