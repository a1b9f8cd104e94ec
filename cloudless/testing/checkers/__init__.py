"""Records client histories and checks them for linearizability."""
