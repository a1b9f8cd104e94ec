"""`doctor`: health checks of coordinators, nodes and workloads."""
