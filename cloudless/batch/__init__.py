"""Runs batches for `cloudlessctl map` and `Client.map`. Start at `batch`, which has the whole sequence.

core      the placeholders, items and artifacts that clients, coordinators and agents agree on
items     turns the inputs into items, and finds those without a result
files     chooses and packs the files that items see
software  builds the packages and programs that items need
transfer  moves files between this machine and the nodes
outputs   turns outcomes into results on this machine

The modules beside them define the batch's workflow, submit its items and poll for their outcomes. The fabric knows
every item of an unfinished batch, and its files can be found again, so a client may stop at any time.
"""
