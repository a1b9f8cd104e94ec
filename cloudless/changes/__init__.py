"""Implements the planner, which finds what a change of resources puts at risk. It is pure.

The coordinator runs it on every write (`coordinator.rpc.review`). A client runs it on listed records to preview a
change that takes several writes (`cloudless.deploy`).

planner       `merged` makes a write safe where it can, and `plan` returns the findings on what remains
change        its input: the stored resources, the written ones, and what the user asked for
finding       its output
links         the names by which a resource's neighbours are found
properties    a finding is a property of the state that holds before a change, and not after it
owners        which app or Compose project a resource belongs to, and its Kubernetes kind
data          volumes that a workload would lose or share
writers       a volume has one writer of a program
protection    snapshots, standbys and access restrictions
routes        the restrictions that a new route gets from its host
surroundings  what each way reaches, and the restricted routes that serve or served it
bypasses      the ways around those restrictions
ways          the routes, ports and buckets that a resource opens, with their audiences
narrowing     the restrictions that were made beside the files
proxy_configs the routes that a proxy's settings close
reach         routes, ports, buckets and secrets that more clients could reach
entrances     new ports and routes, which the previous version of a workload gets too
backends      every route leads to a service with replicas, and a service reaches what it selects
dependencies  resources that a workload or a backup needs
"""
