"""The simulated fabric with its whole API, for the real clients.

calls        RPCs over the simulated network, through the coordinators' real interceptors and handlers
coordinator  serves them, and runs the loops of apps, volumes and workloads
agent        serves the real channels; its containers start from `images` and mount `volume_files`
fabric       lets blocking clients use it: virtual time passes only while they wait
follower     runs the git follower's code for its simulated replica
"""
