"""Implements the policy engine, which decides whether a workload is allowed, and explains denials.

    policies ──► PolicySet (compiled once per revision) ──┐
                                                          ├──► evaluate ──► Decision(denials, audits)
    metadata, spec, actor ──► Facts ──────────────────────┘

`facts` extracts the parts of a workload, `conditions` and `cel` check them, and `evaluation` combines the rules into a
decision. `admission` applies it to a command before it is proposed, and `placement` to replicas before they are
scheduled. Both ask `grants` whether a host grant lifts the default policies.

The proposer makes the decision, and the entry carries the policy revision that it is based on
(`cloudless.core.policy.Admission`). Apply only compares revisions, so members with different library versions keep the
same state.

May import: `workloads` and the top-level modules of `core`; never `scheduler`.
"""
