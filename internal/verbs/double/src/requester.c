/* The send queue: fetching and decoding WQEs, retries and completions. Nothing here sleeps. A request that has to wait
 * stays at the head of its queue, and the engine tries it again. */
#include "device.h"

enum {
	SEGMENT_BYTES = sizeof(struct mlx5_wqe_data_seg),
	SEGMENTS_PER_BLOCK = MLX5_SEND_WQE_BB / SEGMENT_BYTES,
	RNR_RETRY_FOREVER = 7,
	FIRMWARE_MIN_TIMEOUT = 16,
};

static unsigned block_count(const struct request *request)
{
	return MAX(1, howmany(request->segment_count, SEGMENTS_PER_BLOCK));
}

static const void *block_at(const struct qp *qp, unsigned position)
{
	return POINTER(qp->sq + position % qp->sq_size * MLX5_SEND_WQE_BB);
}

/* Reverses the encoding of libmlx5's mlx5_create_ah. */
static void decode_dc_address(struct request *request, const struct port *port, const struct mlx5_wqe_av *av)
{
	uint32_t grh_word = be32toh(av->grh_gid_fl);
	request->target = be32toh(av->dqp_dct) & MASK_24;
	request->dc_key = be64toh(av->key.dc_key);
	request->path = (struct ib_uverbs_qp_dest){
		.port_num = port->number,
		.dlid = be16toh(av->rlid),
		.is_global = !port->infiniband || grh_word >> 30 & 1,
		.sgid_index = grh_word >> 20 & 0xff,
		.traffic_class = av->tclass,
		.sl = port->infiniband ? av->stat_rate_sl & 15 : av->stat_rate_sl >> 1 & 7,
	};
	memcpy(request->path.dgid, av->rgid, sizeof av->rgid);
}

static void decode_opcode(struct request *request)
{
	request->opcode = be32toh(request->wqe.control.opmod_idx_opcode) & 0xff;
	switch (request->opcode) {
	case MLX5_OPCODE_RDMA_READ:
		request->operation = OP_READ;
		break;
	case MLX5_OPCODE_RDMA_WRITE:
	case MLX5_OPCODE_RDMA_WRITE_IMM:
		request->operation = OP_WRITE;
		request->consumes_receive = request->opcode == MLX5_OPCODE_RDMA_WRITE_IMM;
		break;
	case MLX5_OPCODE_SEND:
	case MLX5_OPCODE_SEND_IMM:
		request->operation = OP_SEND;
		request->consumes_receive = true;
		break;
	default:
		request->malformed = true;
	}
}

/* A WQE holds a control segment, an address vector (DC), a remote address (READ and WRITE) and data segments. */
static void fetch(const struct object *object, uint16_t position, struct request *request)
{
	const struct qp *qp = &object->qp;
	const struct mlx5_wqe_ctrl_seg *control = block_at(qp, position);
	*request = (struct request){.fetched = true, .path = qp->path, .target = qp->peer, .segment_count = be32toh(control->qpn_ds) % MAX_SEGMENTS};
	for (unsigned i = 0; i < block_count(request); i++)
		memcpy(&request->wqe.segments[i * SEGMENTS_PER_BLOCK], block_at(qp, position + i), MLX5_SEND_WQE_BB);
	decode_opcode(request);

	unsigned next = 1;
	if (qp->transport == DCI) {
		request->dc = true;
		decode_dc_address(request, port_of(object), (const void *)&request->wqe.segments[next]);
		next += sizeof(struct mlx5_wqe_av) / SEGMENT_BYTES;
		request->malformed |= request->consumes_receive; /* not emulated */
	}
	if (request->operation != OP_SEND) {
		const struct mlx5_wqe_raddr_seg *remote = (const void *)&request->wqe.segments[next++];
		request->remote_address = be64toh(remote->raddr);
		request->rkey = be32toh(remote->rkey);
	}
	request->first_data_segment = next;
	uint16_t index = be32toh(control->opmod_idx_opcode) >> 8;
	request->malformed |= next > request->segment_count || be32toh(control->qpn_ds) >> 8 != object->id || index != position;
	request->loopback = owner_of(request->target) == self && path_leads_to(&request->path, port_of(object));
}

static uint64_t payload_bytes(const struct request *request)
{
	uint64_t total = 0;
	for (unsigned i = request->first_data_segment; i < request->segment_count; i++) {
		uint32_t bytes = be32toh(request->wqe.segments[i].byte_count);
		total += bytes & ~MLX5_INLINE_SEG;
		if (bytes & MLX5_INLINE_SEG)
			break;
	}
	return total;
}

/* Adds the posted WQEs to the QP's flow, so that they cross the ports without waiting for earlier completions. */
static void fetch_ahead(struct object *object)
{
	struct qp *qp = &object->qp;
	if (!qp->flow)
		qp->sq_ahead = qp->sq_head;
	while (qp->sq_ahead != (uint16_t)read_doorbell(qp->doorbell, MLX5_SND_DBR) && !flow_full(qp)) {
		struct request request;
		struct object responder;
		fetch(object, qp->sq_ahead, &request);
		const struct port *peer = object_snapshot(QP, request.target, &responder) ? port_of(&responder) : NULL;
		flow_add(qp, port_of(object), peer, request.operation == OP_READ, payload_bytes(&request));
		qp->sq_ahead += block_count(&request);
	}
}

/* Moves the next part of the request. Keys are checked each time, because a region may be gone since the last part. */
static int transmit(struct object *object)
{
	struct request *request = object->qp.request;
	bool reads = request->operation == OP_READ;
	if (request->malformed)
		return IBV_WC_LOC_QP_OP_ERR;
	struct scatter_list local = {0};
	for (unsigned i = request->first_data_segment; i < request->segment_count; i++) {
		struct mlx5_wqe_data_seg *segment = &request->wqe.segments[i];
		uint32_t bytes = be32toh(segment->byte_count);
		if (bytes & MLX5_INLINE_SEG) {
			bytes &= ~MLX5_INLINE_SEG;
			if (reads || sizeof bytes + bytes > (request->segment_count - i) * SEGMENT_BYTES)
				return IBV_WC_LOC_QP_OP_ERR;
			scatter_add(&local, (char *)segment + sizeof bytes, bytes);
			break;
		}
		if (!scatter_add_segment(&local, object, segment, reads ? IBV_ACCESS_LOCAL_WRITE : 0))
			return IBV_WC_LOC_PROT_ERR;
	}
	return respond(object, &local);
}

/* Returns how long the adapter retries before it reports a status. The ACK timeout is 4.096 us * 2^timeout.
 * ConnectX firmware raises small codes, and waits twice the nominal time for each retry. */
static uint64_t retry_budget_ns(const struct object *object, int status)
{
	const struct qp *qp = &object->qp;
	if (status == IBV_WC_RETRY_EXC_ERR && qp->timeout && port_of(object)->firmware)
		return (UINT64_C(8192) << MAX(qp->timeout, FIRMWARE_MIN_TIMEOUT)) * qp->retries;
	if (status == IBV_WC_RETRY_EXC_ERR)
		return qp->timeout ? (UINT64_C(4096) << qp->timeout) * (qp->retries + 1) : UINT64_MAX;
	if (status == IBV_WC_RNR_RETRY_EXC_ERR)
		return qp->rnr_retries == RNR_RETRY_FOREVER ? UINT64_MAX : qp->rnr_retries * qp->request->rnr_delay_ns;
	return 0;
}

static int execute(struct object *object, uint64_t now)
{
	struct request *request = object->qp.request;
	if (!request->started) {
		request->started = true;
		request->faults = faults_for_request(port_of(object), request);
		request->not_before_ns = now + request->faults.delay_ms * MILLISECOND;
	}
	if (now < request->not_before_ns)
		return WAITING;
	request->faults.delay_ms = request->faults.linger_ms = 0;
	if (request->faults.status)
		return request->faults.status;

	uint64_t cpu_before = clock_ns(CLOCK_THREAD_CPUTIME_ID);
	int status = transmit(object);
	request->cpu_ns += clock_ns(CLOCK_THREAD_CPUTIME_ID) - cpu_before;
	if (request->faults.masked && status != IN_PROGRESS && status != IBV_WC_SUCCESS)
		return request->faults.masked_status;
	if (status == IN_PROGRESS)
		request->retrying_since_ns = 0;
	else if (!request->retrying_since_ns)
		request->retrying_since_ns = now;
	return now - request->retrying_since_ns < retry_budget_ns(object, status) ? WAITING : status;
}

/* On hardware, packets that are under way when a QP fails can land until the flush completion. `linger` models them. */
static int flush(struct object *object, uint64_t now)
{
	struct request *request = object->qp.request;
	if (!request->faults.linger_ms)
		return IBV_WC_WR_FLUSH_ERR;
	if (request->faults.delay_ms) {
		request->faults.delay_ms = 0;
		request->not_before_ns = now + request->faults.linger_ms * MILLISECOND;
	}
	if (now < request->not_before_ns)
		return WAITING;
	transmit(object);
	return IBV_WC_WR_FLUSH_ERR;
}

static void finish(struct object *object, int status)
{
	struct qp *qp = &object->qp;
	struct request *request = qp->request;
	if (request->started)
		report_access(object, status); /* first, so that whoever sees the completion finds the report */
	if (status) {
		qp_fail(object);
		late_land_after_failure(object->id);
	}
	struct completion completion = {
		.cqe_opcode = MLX5_CQE_REQ,
		.wqe_opcode = request->opcode,
		.wqe_counter = qp->sq_head,
		.status = status,
		.bytes = request->moved,
	};
	if (!request->faults.drop && (status || request->wqe.control.fm_ce_se & MLX5_WQE_CTRL_CQ_UPDATE))
		cq_complete(object, USES_SEND_CQ, completion);
	qp->sq_head += block_count(request);
	request->fetched = false;
	flow_remove_first(qp);
}

/* Works on the WQE at the head of the queue and reports whether it made progress. */
bool send_queue_step(struct object *object)
{
	struct qp *qp = &object->qp;
	bool failed = qp->state == IBV_QPS_ERR;
	if (!qp->sq_size || (!failed && qp->state != IBV_QPS_RTS) || (uint16_t)read_doorbell(qp->doorbell, MLX5_SND_DBR) == qp->sq_head)
		return false;
	if (!qp->request->fetched) {
		faults_refresh();
		if (!failed && fault_active("pause", port_of(object), NULL))
			return false;
		fetch(object, qp->sq_head, qp->request);
	}
	if (failed) {
		flow_close(qp);
	} else if (links_limited()) {
		fetch_ahead(object);
		if (!flow_arrived(qp))
			return false;
	}
	uint64_t now = fabric_now_ns();
	int status = failed ? flush(object, now) : execute(object, now);
	if (status != WAITING && status != IN_PROGRESS)
		finish(object, status);
	return status != WAITING;
}
