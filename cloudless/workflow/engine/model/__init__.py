"""What a workflow and a run consist of: the `graph`, the state of a `run`, its `events` and its `history`."""
