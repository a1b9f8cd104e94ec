"""What coordinators and nodes agree on about buckets, chunks and the work on volumes."""
