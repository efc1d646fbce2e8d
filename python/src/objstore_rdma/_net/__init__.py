"""Carries one request to some node, by RDMA or HTTP.

process      Gives each process its own transport.
transport    Retries a request, and falls back to HTTP.
routes       Picks the node and the port for each attempt. lateness avoids those that are slow.
ports        Knows which ports reach which nodes. prober tests them.
nodes        The endpoints' addresses, and the routes to each.
attempt      Sends a request once, on a channel from pool. http, head and timed_socket speak HTTP.
probe        Asks a node what it is. features reads that from a response.
write_id     Makes a write safe to repeat.
endpoints    Finds the endpoints of a client that was given none.
credentials  Renews temporary keys. web_identity gets them for an OIDC token.
"""
