"""The TLS certificates of ingresses: one for each host, from ACME, the fabric's CA or a user's secret.

`state` stores them, `names` says which issuer may serve a name, and `decisions` when to order, renew and retry; all
three are pure. `controller` carries the decisions out on the leader, with `acme_client` and `key_pairs`. `serving` is
what the route table and the status of an ingress read.
"""
