"""Records the writes of datasets and partitions, and starts the runs that wait for them."""
