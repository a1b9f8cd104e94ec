"""The client's side of a batch, for `cloudlessctl map` and `Client.map`.

batch          the sequence: what goes along, what is missing, and the run; start here
model          what a caller asks for, and what it is told
inputs         the items, with their names
objects        the inputs in a bucket

What items see:
payload        the files that all items get
own_files      the files that only one item gets
mentions       the texts in a command or a script that may be paths
paths          absolute paths, and how an item finds them
trees          the archives of those files
packages       the script's Python packages, for each platform of the nodes
requirement_files  the files behind their lists
environment_cache  what their lists have resolved to

The run:
planning       the items that have no result yet
definition     the workflow: one fan-out with a batch step
submission     sends the workflow and its files
pages          sends the items
driver         submits what is missing, and polls for outcomes
nodes          why nodes take no items
remote         the calls, which wait out an outage of the coordinators
runs           the runs, each with one page of items, and the outcomes in their history

How files move:
contents       the files that this machine supplies, by their digests
supply         answers the nodes that want them
direct         the connections between a client and nodes, which agents use too
relay          sends them to the coordinators instead
inbox          the results that have come directly

What comes back:
collection     turns outcomes into results
received       reads the archive of a result
results        the results directory
merge          applies a result to the user's directory
merge_journal  what a command has merged
journal        the file format of both kinds of record
state          where records lie that have no place among the results
hints          the next step after failures

The fabric knows every item of an unfinished batch, and its files can be found again, so a client may stop at any time.
"""
