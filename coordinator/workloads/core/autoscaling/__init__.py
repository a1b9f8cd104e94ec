"""Makes the decisions of autoscalers, by the algorithm of Kubernetes' HorizontalPodAutoscaler.

`recommendation` turns measured use into a replica count, and `behavior` stabilizes it and limits its rate of change.
`decision` combines the two for one autoscaler in one state. `targets` relates autoscalers to their workloads.

May import: `records`, and the top-level modules of `coordinator.core`.
"""
