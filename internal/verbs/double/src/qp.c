/* Queue pair commands and the state machine. */
#include "device.h"

/* Required and optional attributes, as Linux checks them in ib_modify_qp_is_ok, modify_dci_qp_is_ok and mlx5_ib_modify_dct. */
static const struct transition {
	int transports, from, to;
	uint32_t required, optional;
} transitions[] = {
	{DCI, IBV_QPS_RESET, IBV_QPS_INIT, IBV_QP_PKEY_INDEX | IBV_QP_PORT, 0},
	{RC | DCT, IBV_QPS_RESET, IBV_QPS_INIT, IBV_QP_PKEY_INDEX | IBV_QP_PORT | IBV_QP_ACCESS_FLAGS, 0},
	{DCI, IBV_QPS_INIT, IBV_QPS_RTR, IBV_QP_PATH_MTU, IBV_QP_PKEY_INDEX | IBV_QP_AV},
	{DCT, IBV_QPS_INIT, IBV_QPS_RTR, IBV_QP_PATH_MTU | IBV_QP_AV | IBV_QP_MIN_RNR_TIMER, 0},
	{RC, IBV_QPS_INIT, IBV_QPS_RTR,
	 IBV_QP_PATH_MTU | IBV_QP_AV | IBV_QP_MIN_RNR_TIMER | IBV_QP_DEST_QPN | IBV_QP_RQ_PSN | IBV_QP_MAX_DEST_RD_ATOMIC,
	 IBV_QP_PKEY_INDEX | IBV_QP_ACCESS_FLAGS},
	{RC | DCI, IBV_QPS_RTR, IBV_QPS_RTS, IBV_QP_TIMEOUT | IBV_QP_RETRY_CNT | IBV_QP_RNR_RETRY | IBV_QP_MAX_QP_RD_ATOMIC | IBV_QP_SQ_PSN,
	 IBV_QP_MIN_RNR_TIMER},
	{RC, IBV_QPS_RTS, IBV_QPS_RTS, 0, IBV_QP_ACCESS_FLAGS | IBV_QP_MIN_RNR_TIMER},
};

static size_t inbox_size(const struct qp *qp)
{
	return sizeof(struct inbox) + qp->rq_size * sizeof(struct arrival);
}

static int check_create(const struct object *context, const struct ib_uverbs_create_qp *in, enum transport transport)
{
	if (transport == RC && (in->qp_type != IBV_QPT_RC || in->is_srq))
		return EOPNOTSUPP;
	if (transport != RC && (in->qp_type != IBV_QPT_DRIVER || self->ports[port_index(context->file.device, 1)].no_dc))
		return EOPNOTSUPP;
	if (!object_find(context, PD, in->pd_handle) || !object_find(context, CQ, in->send_cq_handle) || !object_find(context, CQ, in->recv_cq_handle))
		return EINVAL;
	if (transport == DCT && !(in->is_srq && object_find(context, SRQ, in->srq_handle)))
		return EINVAL;
	return 0;
}

int create_qp(const struct command *command)
{
	const struct ib_uverbs_create_qp *in = command->in;
	const struct mlx5_ib_create_qp *vendor = (const void *)(in + 1);
	enum transport transport = RC;
	if (vendor->flags & MLX5_QP_FLAG_TYPE_DCT)
		transport = DCT;
	else if (vendor->flags & MLX5_QP_FLAG_TYPE_DCI)
		transport = DCI;
	int error = check_create(command->context, in, transport);
	if (error)
		return error;

	struct object *object = object_create(command->context, QP);
	object->user_handle = in->user_handle;
	object_use(object, USES_PD, in->pd_handle);
	object_use(object, USES_SEND_CQ, in->send_cq_handle);
	object_use(object, USES_RECEIVE_CQ, in->recv_cq_handle);
	if (transport == DCT)
		object_use(object, USES_SRQ, in->srq_handle);
	object->qp = (struct qp){
		.transport = transport,
		.vector = object_at(in->send_cq_handle)->cq.vector,
		.doorbell = vendor->db_addr,
		.user_index = vendor->uidx,
		.dc_key = vendor->access_key,
		.rq = vendor->buf_addr,
		.rq_size = vendor->rq_wqe_count,
		.rq_shift = vendor->rq_wqe_shift,
		.sq = vendor->buf_addr + (vendor->rq_wqe_count << vendor->rq_wqe_shift),
		.sq_size = vendor->sq_wqe_count,
	};
	object->qp.request = calloc(1, sizeof(struct request));
	object->qp.inbox = calloc(1, inbox_size(&object->qp));
	if (!object->qp.request || !object->qp.inbox) {
		object_destroy(object);
		return ENOMEM;
	}

	struct ib_uverbs_create_qp_resp *out = command->out;
	*out = (struct ib_uverbs_create_qp_resp){
		.qp_handle = object->id,
		.qpn = transport == DCT ? 0 : object->id, /* a target gets its number at RTR */
		.max_send_wr = in->max_send_wr,
		.max_recv_wr = in->max_recv_wr,
		.max_send_sge = in->max_send_sge,
		.max_recv_sge = in->max_recv_sge,
		.max_inline_data = in->max_inline_data,
	};
	return 0;
}

static bool transition_valid(const struct qp *qp, int to, uint32_t mask)
{
	mask &= ~IBV_QP_STATE;
	if (to == IBV_QPS_RESET || (to == IBV_QPS_ERR && qp->state != IBV_QPS_RESET))
		return qp->transport != DCT && !mask;
	for (const struct transition *t = transitions; t < transitions + LENGTH(transitions); t++)
		if (t->transports & qp->transport && t->from == qp->state && t->to == to)
			return (mask & ~t->optional) == t->required;
	return false;
}

static bool attributes_valid(const struct port *port, const struct ib_uverbs_modify_qp *in)
{
	uint32_t mask = in->attr_mask;
	if (mask & IBV_QP_PKEY_INDEX && in->pkey_index >= port->pkey_count)
		return false;
	if (mask & IBV_QP_AV && !path_valid(port, &in->dest))
		return false;
	if (mask & IBV_QP_PATH_MTU && (in->path_mtu < IBV_MTU_256 || in->path_mtu > port->mtu))
		return false;
	if (mask & IBV_QP_MAX_QP_RD_ATOMIC && in->max_rd_atomic > MAX_READS)
		return false;
	return !(mask & IBV_QP_MAX_DEST_RD_ATOMIC) || in->max_dest_rd_atomic <= MAX_READS;
}

/* Attributes that a transition only accepts together are stored together. */
static void store_attributes(struct qp *qp, const struct ib_uverbs_modify_qp *in)
{
	uint32_t mask = in->attr_mask;
	if (mask & IBV_QP_ACCESS_FLAGS)
		qp->access = in->qp_access_flags;
	if (mask & IBV_QP_PKEY_INDEX)
		qp->pkey_index = in->pkey_index;
	if (mask & IBV_QP_AV)
		qp->path = in->dest;
	if (mask & IBV_QP_PATH_MTU)
		qp->mtu = in->path_mtu;
	if (mask & IBV_QP_MIN_RNR_TIMER)
		qp->rnr_timer = in->min_rnr_timer & 31;
	if (mask & IBV_QP_DEST_QPN) {
		qp->peer = in->dest_qp_num & MASK_24;
		qp->receive_psn = in->rq_psn & MASK_24;
		qp->responder_reads = in->max_dest_rd_atomic;
	}
	if (mask & IBV_QP_SQ_PSN) {
		qp->send_psn = in->sq_psn & MASK_24;
		qp->timeout = in->timeout & 31;
		qp->retries = in->retry_cnt;
		qp->rnr_retries = in->rnr_retry;
		qp->reads = in->max_rd_atomic;
	}
}

/* A reset discards outstanding work without completions. */
static void reset_queues(struct qp *qp)
{
	qp->sq_head = qp->rq_head = qp->peer_rq_head = 0;
	qp->request->fetched = false;
	flow_close(qp);
	memset(qp->inbox, 0, inbox_size(qp));
}

void qp_fail(struct object *object)
{
	object->qp.state = IBV_QPS_ERR;
	dma_fence();
}

int modify_qp(const struct command *command)
{
	const struct ib_uverbs_modify_qp *in = command->in;
	struct object *object = object_find(command->context, QP, in->qp_handle);
	if (!object)
		return EINVAL;
	struct qp *qp = &object->qp;
	int from = qp->state;
	int to = in->attr_mask & IBV_QP_STATE ? in->qp_state : from;
	int port = in->attr_mask & IBV_QP_PORT ? port_index(command->context->file.device, in->port_num) : qp->port;
	bool valid_now = port >= 0 && attributes_valid(&self->ports[port], in);
	if (port < 0 || !transition_valid(qp, to, in->attr_mask) || (!valid_now && !attributes_valid(&configured_ports[port], in))) {
		report_violation("QP %#x: invalid transition from state %d to %d with attribute mask %#x", object->id, from, to, in->attr_mask);
		return EINVAL;
	}
	if (!valid_now)
		return EINVAL; /* no violation: a fault has changed the port, which the program may not know yet */
	if (qp->transport == RC && in->attr_mask & IBV_QP_AV) {
		int error = resolve_neighbour(&self->ports[port], &in->dest);
		if (error)
			return error;
	}

	qp->port = port;
	store_attributes(qp, in);
	qp->state = to;
	dma_fence();
	if (to == IBV_QPS_RESET)
		reset_queues(qp);
	if (from == IBV_QPS_RTR && to == IBV_QPS_RTS)
		report_connect(object);
	if (to == IBV_QPS_ERR)
		engine_wake(self);
	return 0;
}

int modify_qp_ex(const struct command *command)
{
	const struct ib_uverbs_ex_modify_qp *in = command->in;
	struct mlx5_ib_modify_qp_resp *vendor = (void *)((char *)command->out + command->out_size);
	vendor->response_length = sizeof *vendor;
	vendor->dctn = in->base.qp_handle;
	return modify_qp(command);
}

int query_qp(const struct command *command)
{
	const struct ib_uverbs_query_qp *in = command->in;
	const struct object *object = object_find(command->context, QP, in->qp_handle);
	if (!object)
		return EINVAL;
	const struct qp *qp = &object->qp;
	struct ib_uverbs_query_qp_resp *out = command->out;
	*out = (struct ib_uverbs_query_qp_resp){
		.qp_state = qp->state,
		.cur_qp_state = qp->state,
		.dest = qp->path,
		.dest_qp_num = qp->peer,
		.rq_psn = qp->receive_psn,
		.sq_psn = qp->send_psn,
		.path_mtu = qp->mtu,
		.port_num = port_of(object)->number,
		.pkey_index = qp->pkey_index,
		.qp_access_flags = qp->access,
		.max_rd_atomic = qp->reads,
		.max_dest_rd_atomic = qp->responder_reads,
		.min_rnr_timer = qp->rnr_timer,
		.timeout = qp->timeout,
		.retry_cnt = qp->retries,
		.rnr_retry = qp->rnr_retries,
	};
	return 0;
}

int destroy_qp(const struct command *command)
{
	const struct ib_uverbs_destroy_qp *in = command->in;
	struct object *object = object_find(command->context, QP, in->qp_handle);
	if (!object)
		return EINVAL;
	if (command->context->file.failed && fault_active("held", port_of(object), NULL))
		return EIO;
	struct ib_uverbs_destroy_qp_resp *out = command->out;
	out->events_reported = settle_async_events(object);
	object_destroy(object);
	return 0;
}
