"""Volume snapshots on a node: capturing them into an S3 bucket, and restoring them."""
