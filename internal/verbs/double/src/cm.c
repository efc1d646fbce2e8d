/* The rdma_cm file, as far as a client needs it to turn a local IP address into a device, a port and a GID.
 * Connections, events and wildcard addresses are not emulated. All commands return 0 or an errno. */
#include "device.h"
#include <rdma/rdma_user_cm.h>

static int cm_create_id(struct object *file, const struct rdma_ucm_create_id *in)
{
	struct rdma_ucm_create_id_resp *out = POINTER(in->response);
	out->id = object_create(file, CM_ID)->id;
	return 0;
}

static int cm_destroy_id(struct object *file, const struct rdma_ucm_destroy_id *in)
{
	struct object *id = object_find(file, CM_ID, in->id);
	if (!id)
		return ENOENT;
	object_destroy(id);
	struct rdma_ucm_destroy_id_resp *out = POINTER(in->response);
	out->events_reported = 0;
	return 0;
}

static int cm_bind_ip(struct object *file, const struct rdma_ucm_bind_ip *in)
{
	struct object *id = object_find(file, CM_ID, in->id);
	if (!id)
		return ENOENT;
	union ibv_gid gid = {.raw = {[10] = 0xff, [11] = 0xff}};
	if (in->addr.sin6_family == AF_INET)
		memcpy(gid.raw + 12, &((const struct sockaddr_in *)&in->addr)->sin_addr, 4);
	else
		memcpy(gid.raw, &in->addr.sin6_addr, sizeof gid.raw);

	for (const struct port *port = configured_ports; port < configured_ports + port_count; port++) {
		for (int i = 1; i < port->gid_count; i += 2) { /* the RoCE v2 entries */
			if (!memcmp(&port->gids[i], &gid, sizeof gid)) {
				id->cm_id = (struct cm_id){.port = port, .gid_index = i, .address = in->addr};
				return 0;
			}
		}
	}
	return EADDRNOTAVAIL;
}

static int cm_query_route(struct object *file, const struct rdma_ucm_query *in, size_t out_size)
{
	const struct object *id = object_find(file, CM_ID, in->id);
	if (!id)
		return ENOENT;
	/* Without RDMA netlink a device has no index, so librdmacm finds it by its GUID. */
	struct rdma_ucm_query_route_resp out = {.src_addr = id->cm_id.address, .ibdev_index = -1};
	const struct port *port = id->cm_id.port;
	if (port) {
		out.node_guid = configured_ports[port_index(port->device, 1)].gids[0].global.interface_id;
		out.port_num = port->number;
		out.ib_route[0].pkey = htobe16(port->pkeys[0]);
		memcpy(out.ib_route[0].sgid, &port->gids[id->cm_id.gid_index], sizeof out.ib_route[0].sgid);
	}
	memcpy(POINTER(in->response), &out, MIN(out_size, sizeof out));
	return 0;
}

int run_cm_command(struct object *file, const void *message, size_t size)
{
	uint64_t request[64] = {0}; /* zero-padded, as in run_command */
	memcpy(request, message, MIN(size, sizeof request));
	const struct rdma_ucm_cmd_hdr *header = (const void *)request;
	const void *in = header + 1;
	switch (size < sizeof *header ? UINT32_MAX : header->cmd) {
	case RDMA_USER_CM_CMD_CREATE_ID:
		return cm_create_id(file, in);
	case RDMA_USER_CM_CMD_DESTROY_ID:
		return cm_destroy_id(file, in);
	case RDMA_USER_CM_CMD_BIND_IP:
		return cm_bind_ip(file, in);
	case RDMA_USER_CM_CMD_QUERY_ROUTE:
		return cm_query_route(file, in, header->out);
	}
	return EINVAL;
}
