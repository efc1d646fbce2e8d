/* Ports with a limited rate and a delay, in the shared file `links`.
 *
 * A port's rate is shared by QPs of many processes, whose engines run whenever the scheduler lets them. So the engines
 * do not pace themselves. Each busy QP lists its WQEs in a shared flow, and any engine advances all flows to the present,
 * in slices of time. Within a slice, the flows of a port get equal shares, and what one cannot use goes to the others.
 * An engine executes a WQE once its last byte has crossed both ports and the delay has passed.
 *
 * Invariant: in no slice does a port send or receive more than its rate allows. An idle port saves no credit. */
#include "device.h"
#include <sys/file.h>

enum {
	MAX_LIMITED_PORTS = 256,
	MAX_FLOWS = 8192,
	FLOW_DEPTH = 256,       /* WQEs of one QP that can be under way */
	SLICE_BYTES = 32 << 10, /* what the fastest port sends in one slice */
	SHARING_ROUNDS = 8,     /* in one slice; each hands out what the previous one left */
};

/* One WQE. Its payload goes from one link to another; for a READ that is towards the requester. */
struct message {
	uint64_t bytes_left, posted_ns, done_ns;
	uint32_t delay_ns; /* one way */
	uint8_t from, to;
	bool reads;
};

/* The owner adds and removes messages without the lock. first <= sending <= end. */
struct flow {
	uint32_t owner; /* process index; 0 is a free entry */
	uint32_t first;
	_Atomic uint32_t sending, end;
	uint32_t read_depth, read_count;
	uint64_t read_done_ns[MAX_READS]; /* of the last read_depth READs */
	struct message messages[FLOW_DEPTH];
};

static struct {
	struct link { /* ../link.go reads these */
		union ibv_gid gid;
		uint64_t mbps, sent, received;
	} links[MAX_LIMITED_PORTS];
	_Atomic uint32_t last_link;
	uint32_t flow_end; /* above the highest flow ever used */
	_Atomic uint64_t slice_ns, now_ns;
	struct flow flows[MAX_FLOWS];
} *network;
static int network_fd;

/* One direction of a link during a slice. */
struct budget {
	uint64_t bytes, flows, share;
};

/* The kernel releases the lock if its holder dies. */
static void network_lock(int operation)
{
	while (flock(network_fd, operation))
		if (errno != EINTR)
			die("locking the links: %m");
}

/* Ports of any process are one link if they have the same first address or LID. */
static uint32_t link_of(const struct port *port)
{
	const union ibv_gid *gid = &port->gids[port->gid_count > 2 ? 2 : 0];
	uint32_t i = 1;
	while (i <= network->last_link && memcmp(&network->links[i].gid, gid, sizeof *gid))
		i++;
	if (i == MAX_LIMITED_PORTS)
		die("more than %d ports have a limit", MAX_LIMITED_PORTS - 1);
	network->links[i].gid = *gid;
	network->links[i].mbps = port->limit_mbps;
	uint64_t slice_ns = SLICE_BYTES * UINT64_C(8000) / port->limit_mbps;
	if (!network->slice_ns || slice_ns < network->slice_ns)
		network->slice_ns = slice_ns;
	network->last_link = MAX(network->last_link, i);
	return i;
}

void links_attach(void)
{
	if (network)
		close(network_fd); /* a forked child must not share its parent's lock */
	else
		network = fabric_map("links", sizeof *network);
	network_fd = openat(fabric_dir, "links", O_RDWR | O_CLOEXEC);
	bool limited = links_limited();
	for (int i = 0; i < port_count; i++)
		limited |= configured_ports[i].limit_mbps > 0;
	if (!limited)
		return;
	network_lock(LOCK_EX);
	for (int i = 0; i < port_count; i++)
		if (configured_ports[i].limit_mbps)
			configured_ports[i].link = link_of(&configured_ports[i]);
	for (struct flow *flow = network->flows; flow < network->flows + network->flow_end; flow++)
		if (&processes[flow->owner] == self || !process_alive(&processes[flow->owner]))
			flow->owner = 0;
	network_lock(LOCK_UN);
}

bool links_limited(void)
{
	return network->last_link > 0;
}

static struct message *sending(struct flow *flow)
{
	return &flow->messages[flow->sending % FLOW_DEPTH];
}

/* Returns when the flow's next bytes may leave. A READ needs a free READ slot, and must then reach the responder. */
static uint64_t ready_ns(struct flow *flow)
{
	if (!flow->owner || flow->sending == flow->end)
		return UINT64_MAX;
	const struct message *message = sending(flow);
	if (!message->reads)
		return message->posted_ns;
	return MAX(message->posted_ns, flow->read_done_ns[flow->read_count % flow->read_depth]) + message->delay_ns;
}

/* Sends up to the flow's share of its current message. */
static void send_share(struct flow *flow, struct budget *egress, struct budget *ingress)
{
	struct message *message = sending(flow);
	uint64_t bytes = MIN(message->bytes_left, MIN(egress->share, ingress->share));
	egress->bytes -= bytes;
	ingress->bytes -= bytes;
	network->links[message->from].sent += bytes;
	network->links[message->to].received += bytes;
	message->bytes_left -= bytes;
	if (message->bytes_left)
		return;
	message->done_ns = network->now_ns + network->slice_ns + message->delay_ns;
	if (message->reads)
		flow->read_done_ns[flow->read_count++ % flow->read_depth] = message->done_ns;
	else
		message->done_ns += message->delay_ns; /* the acknowledgement */
	flow->sending++;
}

static void run_slice(struct flow **flows, size_t count)
{
	struct budget egress[MAX_LIMITED_PORTS], ingress[MAX_LIMITED_PORTS];
	uint32_t last = network->last_link;
	for (uint32_t i = 0; i <= last; i++)
		egress[i] = ingress[i] = (struct budget){.bytes = i ? network->links[i].mbps * network->slice_ns / 8000 : UINT64_MAX};
	for (int round = 0; round < SHARING_ROUNDS && count; round++) {
		for (size_t i = 0; i < count; i++) {
			egress[sending(flows[i])->from].flows++;
			ingress[sending(flows[i])->to].flows++;
		}
		for (uint32_t i = 0; i <= last; i++) {
			egress[i].share = egress[i].bytes / MAX(egress[i].flows, 1);
			ingress[i].share = ingress[i].bytes / MAX(ingress[i].flows, 1);
			egress[i].flows = ingress[i].flows = 0;
		}
		size_t unfinished = 0;
		for (size_t i = 0; i < count; i++) {
			struct budget *out = &egress[sending(flows[i])->from], *in = &ingress[sending(flows[i])->to];
			send_share(flows[i], out, in);
			if (out->share && in->share && ready_ns(flows[i]) <= network->now_ns)
				flows[unfinished++] = flows[i];
		}
		count = unfinished;
	}
}

/* Runs the slices that have ended by now. */
static void advance(uint64_t now)
{
	static struct flow *ready[MAX_FLOWS];
	if (network->now_ns + network->slice_ns > now)
		return;
	network_lock(LOCK_EX);
	while (network->now_ns + network->slice_ns <= now) {
		size_t count = 0;
		uint64_t next_ns = now;
		for (struct flow *flow = network->flows; flow < network->flows + network->flow_end; flow++) {
			uint64_t at = ready_ns(flow);
			next_ns = MIN(next_ns, at);
			if (at <= network->now_ns)
				ready[count++] = flow;
		}
		run_slice(ready, count);
		network->now_ns = count ? network->now_ns + network->slice_ns : next_ns;
	}
	network_lock(LOCK_UN);
}

static struct flow *flow_open(const struct qp *qp)
{
	network_lock(LOCK_EX);
	uint32_t i = 0;
	while (network->flows[i].owner)
		if (++i == MAX_FLOWS)
			die("more than %d QPs are sending at once", MAX_FLOWS);
	struct flow *flow = &network->flows[i];
	memset(flow, 0, offsetof(struct flow, messages));
	flow->read_depth = MAX(qp->reads, 1);
	flow->owner = self - processes;
	network->flow_end = MAX(network->flow_end, i + 1);
	network_lock(LOCK_UN);
	return flow;
}

void flow_close(struct qp *qp)
{
	if (!qp->flow)
		return;
	network_lock(LOCK_EX);
	qp->flow->owner = 0;
	network_lock(LOCK_UN);
	qp->flow = NULL;
}

bool flow_full(const struct qp *qp)
{
	return qp->flow && qp->flow->end - qp->flow->first == FLOW_DEPTH;
}

/* Appends a WQE. It loads no port if it has no responder or stays inside one port. */
void flow_add(struct qp *qp, const struct port *requester, const struct port *responder, bool reads, uint64_t bytes)
{
	struct message message = {.bytes_left = bytes, .posted_ns = fabric_now_ns(), .reads = reads};
	if (responder && responder->link != requester->link) {
		message.from = (reads ? responder : requester)->link;
		message.to = (reads ? requester : responder)->link;
		message.delay_ns = requester->delay_ns + responder->delay_ns;
	}
	if (!qp->flow)
		qp->flow = flow_open(qp);
	qp->flow->messages[qp->flow->end % FLOW_DEPTH] = message;
	qp->flow->end++;
}

/* Reports whether the QP's oldest WQE may complete. */
bool flow_arrived(const struct qp *qp)
{
	const struct flow *flow = qp->flow;
	uint64_t now = fabric_now_ns();
	advance(now);
	return flow->first != flow->sending && flow->messages[flow->first % FLOW_DEPTH].done_ns <= now;
}

void flow_remove_first(struct qp *qp)
{
	if (qp->flow && ++qp->flow->first == qp->flow->end)
		flow_close(qp);
}
