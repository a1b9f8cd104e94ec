"""`logs`: reads, merges and resumes container logs."""
