package rdma

// explanation says what a reason means, and what to do about it.
type explanation struct{ Meaning, Fix prose }

// explain returns the explanation of a reason. A newer node may report a reason that this version does not know.
func explain(kind eventKind, reason string) explanation {
	if e, ok := explanations[kind][reason]; ok {
		return e
	}
	return explanation{prosef("This version does not know the reason `%s`.", reason), "Open the console on a node that runs the newest version."}
}

const reportFix = "Run the same version on all nodes. If it persists, report it with the archive of `objstore admin diagnose`."

// explanations is read-only. Its keys are the labels of the metrics.
var explanations = map[eventKind]map[string]explanation{
	fallback: {
		"no_rail":       {"The node had no working RDMA port.", railFix},
		"peer":          {"The other node refused RDMA: it has RDMA off, no matching port, or another partition.", "Compare `OBJ_RDMA_INTERNODE`, `OBJ_RDMA_DEVICES` and `OBJ_RDMA_PKEY` on both nodes."},
		"connecting":    {"The RDMA connection was not ready.", "Nothing, after a restart or a link change. If it lasts, run the network check."},
		"circuit_open":  {"RDMA to the other node failed three times in a row. The node retries within 30 seconds.", "Check the cables, routes and MTU between the nodes, and run the network check."},
		"generation":    {"The connection closed during the transfer.", "Nothing, after a restart. Otherwise, look for a link that goes up and down."},
		"no_permit":     {"Too many bytes were already in flight to the adapter.", "Look for a slow or congested link. If there is none, raise `OBJ_RDMA_INFLIGHT_BYTES`."},
		"stalled":       {"A transfer made no progress for 3 seconds.", "Look for packet loss, long PFC pauses or a dead path with `objstore pfc-check watch`."},
		"transport":     {"The adapter gave up after its retries.", "Check the cables, routes and MTU, and run the network check."},
		"remote_access": {"The other node's adapter refused the read.", reportFix},
		"descriptor":    {"The other node described its buffer incorrectly.", reportFix},
		"checksum":      {"The data arrived corrupted and was sent again.", "Check the adapters and the memory. On Soft-RoCE, lowering the MTU can cause this."},
		"unregistered":  {"The buffer was outside the memory that is registered for RDMA.", "Raise `OBJ_RDMA_POOL_BYTES`."},
		"ended":         {"The transfer was cancelled: the client left, or other shards arrived first.", "Nothing. If there are many, look for client timeouts or a slow node."},
		"other":         {"Another error occurred.", "Read the node's log."},
	},
	decline: {
		"off":             {"S3 over RDMA is off on the node.", "To serve RDMA clients, set `OBJ_S3_RDMA=auto` and restart the node."},
		"no_device":       {"The node has no usable RDMA adapter.", "Run the network check to see what the node lacks, or let the client use HTTP."},
		"foreign_token":   {"The client's token belongs to another RDMA protocol.", "Use a client that sends cuObject tokens, or let it use HTTP."},
		"foreign_headers": {"The client's headers belong to another RDMA protocol.", "Use a client that sends `x-amz-rdma-token`, or let it use HTTP."},
		"operation":       {"Only GetObject, PutObject, UploadPart and batched GETs can use RDMA.", "Send other requests without a token."},
		"body":            {"The request had both a token and an HTTP body.", "Send an empty body with a token."},
		"window":          {"The object or range is larger than the client's buffer.", "Use a larger buffer, or read in ranges."},
		"tls_required":    {"A policy requires TLS, and RDMA is not encrypted.", "To accept that, allow `objstore:UseRDMA` in the bucket policy."},
		"connection":      {"The client's RDMA connection had closed, after a failure, an idle timeout or a restart.", "Let the client connect again."},
		"other_node":      {"The client's RDMA connection belongs to another node.", "Send each client's requests to one node, not through a load balancer."},
		"unsigned":        {"The signature does not cover `x-rdma-info` or the three `x-cuobj-` headers.", "Add them to the client's signed headers."},
		"sigv2":           {"The request has a Version 2 signature.", "Configure the client for Signature Version 4."},
		"lid":             {"The client is on InfiniBand, which the node does not serve.", "If you trust every client in the partition, set `OBJ_S3_RDMA_INFINIBAND=trusted`. The node needs an InfiniBand port."},
		"proxy":           {"The request came through a proxy, so the node cannot tell whose memory it names.", "Connect directly, or set `OBJ_S3_RDMA_PEER=network` and `OBJ_S3_RDMA_NETWORKS`."},
		"unreachable":     {"The node has no route to the client's RDMA address.", "Check the addresses and routes of the RDMA network."},
		"port_down":       {"The node had no active RDMA port.", railFix},
		"self_test":       {"The port failed its self-test.", "Check the adapter's driver and firmware, and the node's log. The node repeats the test at least once a minute."},
		"penalty":         {"The client sent several tokens for memory that it had not registered.", "Make the client keep its buffer registered until the response. The block ends within 10 minutes."},
		"queue":           {"Too many RDMA transfers were waiting.", "Lower the clients' concurrency, or spread them over more nodes."},
		"requests":        {"A user reached its share of `OBJ_MAX_REQUESTS`.", "Lower the clients' concurrency, or raise the setting."},
		"limit":           {"The limit on RDMA connections was reached.", "Make clients reuse or close their connections, or spread them over more nodes."},
		"busy":            {"The adapter, or the client's connection, was busy with other transfers.", "Lower the clients' concurrency. Send one request at a time on each connection."},
		"staging":         {"No staging memory became free in time.", "Raise `OBJ_S3_RDMA_BUFFER_BYTES`, or lower the clients' concurrency."},
		"buffers":         {"No object buffer became free in time.", "Raise `OBJ_PUT_BUFFER_BYTES` and `OBJ_GET_BUFFER_BYTES`, or lower the clients' concurrency."},
		"late":            {"Too little of the client's timeout was left to start the transfer.", "Lower the load, or use smaller parts and ranges."},

		"token":        {"The token is malformed.", "Check the client's version. The response says what is wrong."},
		"size":         {"The client tried to upload 0 bytes by RDMA.", "Upload empty objects over HTTP."},
		"timeout":      {"The request's RDMA timeout header is malformed.", "Correct the client. The response says what is wrong."},
		"address":      {"The token names memory at an address other than the client's.", "If clients have separate RDMA addresses, set `OBJ_S3_RDMA_PEER=network` and `OBJ_S3_RDMA_NETWORKS`."},
		"node_address": {"The token names memory on a node of the cluster.", "If clients run on the nodes, set `OBJ_S3_RDMA_LOCAL=allow`."},
		"user_network": {"The token names memory outside the user's RDMA networks.", "Add the client's network to the user's RDMA networks."},
		"owner":        {"The RDMA connection belongs to another access key or address.", "Use a connection only with the key and the address that opened it."},
	},
	failure: {
		"mtu":           {"The RDMA MTUs differ, or the client forbids the access that its token promises.", "Give the client the MTU that is listed under Ports, and check its buffer's access flags."},
		"no_answer":     {"The client's adapter did not answer.", "Check that the client is running and reachable, and that its DC key (`OBJ_S3_RDMA_DC_KEY`) and traffic class match."},
		"remote_access": {"The client's buffer was not registered as its token says.", "Make the client keep its buffer registered until the response."},
		"busy":          {"No DC initiator or staging memory became free in time.", "Lower the clients' concurrency, or raise `OBJ_S3_RDMA_BUFFER_BYTES`."},
		"no_receive":    {"The client posted no receive for the end of a GET.", "Make the client post a receive before each GET on an RC connection."},
		"stopped":       {"The client disconnected, or the transfer stalled.", "Check the client's timeout, and look for packet loss with `objstore pfc-check watch`."},
		"late":          {"The transfer ran out of time. A client that waits 10 seconds gets 7 for a GET.", "Use smaller parts and ranges, lower the load, or look for a slow drive."},
		"port_down":     {"The node's RDMA port or adapter failed during the transfer.", railFix},
		"window":        {"The node had more bytes to send than fit the client's buffer.", "This is a bug. Report it with the archive of `objstore admin diagnose`."},
		"other":         {"Another error occurred.", "Read the node's log for the adapter's status."},
	},
}
