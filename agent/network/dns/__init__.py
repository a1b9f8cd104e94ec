"""The replicas' DNS resolver, and its forwarding to the node's name servers."""
