"""Makes the decisions about persistent volumes.

`table` stores them, and `inventory` lists those of a node and their users. `demand` tells the scheduler what a
replica's volumes need. `fencing` and `attachments` are checked and applied when a replica is placed. `reports` turns
what nodes observe into log entries, and `found_copies` lists the copies that no record knows. `snapshots` stores and
looks up snapshots, `standbys` looks up standbys, `tasks` lists the work of a node, and `transfers` tells the reconciler
and the API about moves, restores and failovers. `writers` knows which images have had a volume's data.
"""
