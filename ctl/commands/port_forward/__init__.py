"""`port-forward`: forwards local ports to a replica."""
