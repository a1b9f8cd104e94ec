"""Works with the host's own firewall: allows the traffic of replicas, and finds the rules that block it."""
