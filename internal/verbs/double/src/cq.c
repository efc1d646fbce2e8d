/* Completion queues: their commands, CQEs and completion events. */
#include "device.h"

enum { CONSUMER_RECORD, ARM_RECORD }; /* the words of a CQ's doorbell record */

/* The device leaves this value in the arm record, so that it notices every arming, even one that writes 0. */
#define ARM_SEEN UINT32_MAX

static uint32_t take_arm_record(const struct cq *cq)
{
	_Atomic __be32 *record = (_Atomic __be32 *)POINTER(cq->doorbell) + ARM_RECORD;
	return *record == ARM_SEEN ? ARM_SEEN : be32toh(atomic_exchange(record, ARM_SEEN));
}

int create_cq(const struct command *command)
{
	const struct ib_uverbs_create_cq *in = command->in;
	const struct mlx5_ib_create_cq *vendor_in = (const void *)(in + 1);
	struct object *channel = object_of_fd(in->comp_channel);
	if (in->cqe > MAX_CQE || in->comp_vector >= VECTORS || (in->comp_channel >= 0 && !channel))
		return EINVAL;

	struct object *object = object_create(command->context, CQ);
	object->user_handle = in->user_handle;
	if (channel)
		object_use(object, USES_CHANNEL, channel->id);
	struct cq *cq = &object->cq;
	*cq = (struct cq){.buffer = vendor_in->buf_addr, .doorbell = vendor_in->db_addr, .stride = vendor_in->cqe_size, .vector = in->comp_vector, .size = 1};
	while (cq->size <= in->cqe)
		cq->size *= 2;
	take_arm_record(cq);

	struct ib_uverbs_create_cq_resp *out = command->out;
	struct mlx5_ib_create_cq_resp *vendor_out = (void *)(out + 1);
	out->cq_handle = vendor_out->cqn = object->id;
	out->cqe = cq->size - 1;
	return 0;
}

static const struct event_file *channel_of(const struct object *cq)
{
	return &object_at(cq->uses[USES_CHANNEL])->file.events;
}

int destroy_cq(const struct command *command)
{
	const struct ib_uverbs_destroy_cq *in = command->in;
	struct object *object = object_find(command->context, CQ, in->cq_handle);
	if (!object)
		return EINVAL;
	if (object->users)
		return EBUSY;
	struct ib_uverbs_destroy_cq_resp *out = command->out;
	if (object->cq.events)
		out->comp_events_reported = object->cq.events - event_withdraw(channel_of(object), object->user_handle);
	out->async_events_reported = settle_async_events(object);
	object_destroy(object);
	return 0;
}

/* libmlx5 reports a status that has no syndrome here as a general error. */
static const uint8_t syndromes[UINT8_MAX + 1] = {
	[IBV_WC_LOC_LEN_ERR] = MLX5_CQE_SYNDROME_LOCAL_LENGTH_ERR,
	[IBV_WC_LOC_QP_OP_ERR] = MLX5_CQE_SYNDROME_LOCAL_QP_OP_ERR,
	[IBV_WC_LOC_PROT_ERR] = MLX5_CQE_SYNDROME_LOCAL_PROT_ERR,
	[IBV_WC_WR_FLUSH_ERR] = MLX5_CQE_SYNDROME_WR_FLUSH_ERR,
	[IBV_WC_BAD_RESP_ERR] = MLX5_CQE_SYNDROME_BAD_RESP_ERR,
	[IBV_WC_LOC_ACCESS_ERR] = MLX5_CQE_SYNDROME_LOCAL_ACCESS_ERR,
	[IBV_WC_REM_INV_REQ_ERR] = MLX5_CQE_SYNDROME_REMOTE_INVAL_REQ_ERR,
	[IBV_WC_REM_ACCESS_ERR] = MLX5_CQE_SYNDROME_REMOTE_ACCESS_ERR,
	[IBV_WC_REM_OP_ERR] = MLX5_CQE_SYNDROME_REMOTE_OP_ERR,
	[IBV_WC_RETRY_EXC_ERR] = MLX5_CQE_SYNDROME_TRANSPORT_RETRY_EXC_ERR,
	[IBV_WC_RNR_RETRY_EXC_ERR] = MLX5_CQE_SYNDROME_RNR_RETRY_EXC_ERR,
	[IBV_WC_REM_ABORT_ERR] = MLX5_CQE_SYNDROME_REMOTE_ABORTED_ERR,
};

/* Writes a CQE to the QP's send or receive CQ. */
void cq_complete(struct object *qp, int role, struct completion completion)
{
	struct object *object = object_at(qp->uses[role]);
	struct cq *cq = &object->cq;
	if (!cq->overrun && ((cq->produced - read_doorbell(cq->doorbell, CONSUMER_RECORD)) & MASK_24) >= cq->size) {
		cq->overrun = true;
		report_violation("CQ %#x: overrun", object->id);
		raise_event(object, IBV_EVENT_CQ_ERR);
	}
	if (cq->overrun) {
		qp_fail(qp);
		return;
	}

	struct mlx5_cqe64 *cqe = POINTER(cq->buffer + (uint64_t)(cq->produced % cq->size + 1) * cq->stride - sizeof *cqe);
	memset(cqe, 0, offsetof(struct mlx5_cqe64, op_own));
	cqe->srqn_uidx = htobe32(qp->qp.user_index);
	cqe->byte_cnt = htobe32(completion.bytes);
	cqe->imm_inval_pkey = completion.immediate;
	cqe->sop_drop_qpn = htobe32((uint32_t)completion.wqe_opcode << 24 | qp->id);
	cqe->wqe_counter = htobe16(completion.wqe_counter);
	if (completion.status) {
		((struct mlx5_err_cqe *)cqe)->syndrome = syndromes[completion.status];
		completion.cqe_opcode = role == USES_SEND_CQ ? MLX5_CQE_REQ_ERR : MLX5_CQE_RESP_ERR;
	}
	/* The owner bit flips on each pass through the ring. Storing it hands the CQE to the library. */
	uint8_t owner = cq->produced++ / cq->size & 1;
	atomic_store((_Atomic uint8_t *)&cqe->op_own, completion.cqe_opcode << 4 | owner);
	cq_notify(object);
}

/* Sends an event if the CQ is armed and has new CQEs. An arming counts only if it has the next event's sequence number. */
void cq_notify(struct object *object)
{
	struct cq *cq = &object->cq;
	uint32_t arm = take_arm_record(cq);
	if (arm != ARM_SEEN && arm >> 28 == cq->events % 4) {
		cq->armed = true;
		cq->armed_at = arm & MASK_24;
	}
	if (!cq->armed || cq->armed_at == (cq->produced & MASK_24) || !object->uses[USES_CHANNEL])
		return;
	if (event_send(channel_of(object), &object->user_handle, sizeof object->user_handle)) {
		cq->armed = false;
		cq->events++;
	}
}
