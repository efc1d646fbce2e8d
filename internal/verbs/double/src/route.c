/* The network: which paths are valid, and which requests reach a responder. RoCE routes by GID, InfiniBand by LID. */
#include "device.h"

enum { FULL_MEMBER = 0x8000, PARTITION_MASK = 0x7fff };

const struct port *port_of(const struct object *qp)
{
	return &owner_of(qp->id)->ports[qp->qp.port];
}

/* Returns the RoCE version of an entry of the GID table, 1 on InfiniBand, and 0 if the entry is empty. */
int gid_version(const struct port *port, int index)
{
	if (index >= port->gid_count)
		return 0;
	if (index < LINK_LOCAL_GIDS)
		return 1 + index;
	index -= port->gid_shift;
	return index < LINK_LOCAL_GIDS ? 0 : 1 + index % 2;
}

bool path_valid(const struct port *port, const struct ib_uverbs_qp_dest *path)
{
	if (path->port_num != port->number)
		return false;
	return path->is_global ? gid_version(port, path->sgid_index) != 0 : !port->grh_required;
}

bool path_leads_to(const struct ib_uverbs_qp_dest *path, const struct port *port)
{
	if (port->infiniband && path->dlid != port->lid)
		return false;
	if (!path->is_global)
		return !port->grh_required;
	for (int i = 0; i < port->gid_count; i++)
		if (!memcmp(port->gids[i].raw, path->dgid, sizeof path->dgid))
			return true;
	return false;
}

static bool is_ipv4(const uint8_t *gid)
{
	static const uint8_t prefix[12] = {[10] = 0xff, [11] = 0xff};
	return !memcmp(gid, prefix, sizeof prefix);
}

/* The kernel's search for a RoCE destination's MAC address. Returns an errno. It drops the device lock only if it fails. */
int resolve_neighbour(const struct port *port, const struct ib_uverbs_qp_dest *path)
{
	if (port->infiniband)
		return 0;
	if (is_ipv4(port->gids[path->sgid_index].raw) != is_ipv4(path->dgid))
		return EINVAL;
	uint64_t timeout_ms;
	if (path_leads_to(path, port) || !fault_take("noroute", port, &timeout_ms))
		return 0;
	device_unlock();
	usleep(timeout_ms * 1000);
	device_lock();
	return ETIMEDOUT;
}

static bool ports_linked(const struct port *a, const struct port *b)
{
	return !a->down && !b->down && !a->blackhole && !b->blackhole && a->infiniband == b->infiniband && a->fabric == b->fabric;
}

static bool pkeys_match(uint16_t a, uint16_t b)
{
	return a & PARTITION_MASK && (a & PARTITION_MASK) == (b & PARTITION_MASK) && (a | b) & FULL_MEMBER;
}

/* Reports whether one RC QP is connected to the other, at the address that the other sends from. */
static bool connected_to(const struct object *a, const struct object *b)
{
	const struct ib_uverbs_qp_dest *path = &a->qp.path;
	const struct port *port = port_of(b);
	if (a->qp.peer != b->id || !path_leads_to(path, port))
		return false;
	return port->infiniband || !memcmp(path->dgid, port->gids[b->qp.path.sgid_index].raw, sizeof path->dgid);
}

/* Reports whether the requester's current request gets any answer from the responder. */
bool reaches(const struct object *requester, const struct object *responder)
{
	const struct request *request = requester->qp.request;
	const struct qp *target = &responder->qp;
	const struct port *from = port_of(requester);
	const struct port *to = port_of(responder);
	if (target->state != IBV_QPS_RTR && target->state != IBV_QPS_RTS)
		return false;
	if (!ports_linked(from, to) || !path_valid(from, &request->path) || !path_leads_to(&request->path, to))
		return false;
	if (!pkeys_match(from->pkeys[requester->qp.pkey_index], to->pkeys[target->pkey_index]))
		return false;
	if (!from->infiniband && gid_version(from, request->path.sgid_index) != gid_version(to, target->path.sgid_index))
		return false; /* one side uses RoCE v1 and the other v2, or the target's GID has moved */
	if (requester->qp.transport == DCI)
		return target->transport == DCT && target->dc_key == request->dc_key;
	return target->transport == RC && target->receive_psn == requester->qp.send_psn && connected_to(requester, responder) &&
	       connected_to(responder, requester);
}
