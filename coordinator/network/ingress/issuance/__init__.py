"""Gets one certificate for each host of an ingress: from ACME, the fabric's CA or a user's secret.

`names` says which names the fabric's CA certifies, and `decisions` when to order, renew and retry; both are pure.
`controller` carries the decisions out on the leader, with `acme_client` and `key_pairs`, and stores the results in
`network.certificates`. `dns01` answers challenges in the DNS, and `renewal_info` lets the CA move a renewal.
"""
