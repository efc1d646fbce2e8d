/* The responder's side of a request. The requester's engine runs it on a snapshot of the responder's QP, so a stopped
 * process still answers, as its adapter would. Only receive_queue_step runs in the responder's own process. */
#include "device.h"

/* Decodes the RNR timer: 0.01, 0.02, 0.03, 0.04, 0.06, 0.08, 0.12 ms and so on. Code 0 is the longest, 655.36 ms. */
static uint64_t rnr_delay_ns(int code)
{
	if (code == 0)
		code = 32;
	uint64_t even_step = MILLISECOND / 100 << code / 2;
	return code > 1 && code % 2 ? even_step * 3 / 2 : even_step;
}

/* An RC responder that refuses a request goes to the error state. A DC target keeps serving. */
static int refuse(const struct object *responder, int status)
{
	if (responder->qp.transport != RC)
		return status;
	uint8_t event = status == IBV_WC_REM_ACCESS_ERR ? IBV_EVENT_QP_ACCESS_ERR : IBV_EVENT_QP_REQ_ERR;
	int error = dma_copy(TO_PEER, &event, (void *)&responder->qp.inbox->error_event, sizeof event);
	engine_wake(owner_of(responder->id));
	return error ? error : status;
}

/* Tells the responder's engine to complete its next receive WQE. */
static int consume_receive(struct qp *requester, const struct object *responder, int status)
{
	const struct request *request = requester->request;
	struct arrival arrival = {.bytes = request->moved, .immediate = request->wqe.control.imm, .status = status, .valid = true};
	if (request->operation == OP_WRITE)
		arrival.opcode = MLX5_CQE_RESP_WR_IMM;
	else
		arrival.opcode = request->opcode == MLX5_OPCODE_SEND ? MLX5_CQE_RESP_SEND : MLX5_CQE_RESP_SEND_IMM;

	struct arrival *slot = &responder->qp.inbox->arrivals[requester->peer_rq_head % responder->qp.rq_size];
	int error = dma_copy(TO_PEER, &arrival, slot, offsetof(struct arrival, valid));
	if (!error)
		error = dma_copy(TO_PEER, (void *)&arrival.valid, (void *)&slot->valid, sizeof arrival.valid);
	if (error)
		return error;
	requester->peer_rq_head++;
	engine_wake(owner_of(responder->id));
	return IBV_WC_SUCCESS;
}

static int check_receive_posted(const struct qp *requester, const struct qp *responder)
{
	__be32 posted;
	int error = dma_copy(FROM_PEER, &posted, POINTER(responder->doorbell + MLX5_RCV_DBR * sizeof posted), sizeof posted);
	if (error)
		return error;
	requester->request->rnr_delay_ns = rnr_delay_ns(responder->rnr_timer);
	return (uint16_t)be32toh(posted) == requester->peer_rq_head ? IBV_WC_RNR_RETRY_EXC_ERR : IBV_WC_SUCCESS;
}

/* Finds the memory for a SEND in the responder's next receive WQE. */
static int resolve_receive(struct qp *requester, const struct object *responder, size_t bytes, struct scatter_list *remote)
{
	const struct qp *qp = &responder->qp;
	struct mlx5_wqe_data_seg segments[MAX_SEGMENTS];
	size_t size = MIN(sizeof segments, 1u << qp->rq_shift);
	int error = dma_copy(FROM_PEER, segments, POINTER(qp->rq + (requester->peer_rq_head % qp->rq_size << qp->rq_shift)), size);
	if (error)
		return error;
	for (size_t i = 0; remote->bytes < bytes; i++) {
		if (i == size / sizeof *segments || segments[i].lkey == htobe32(MLX5_INVALID_LKEY)) {
			error = consume_receive(requester, responder, IBV_WC_LOC_LEN_ERR);
			return error ? error : IBV_WC_REM_INV_REQ_ERR;
		}
		if (!scatter_add_segment(remote, responder, &segments[i], IBV_ACCESS_LOCAL_WRITE)) {
			error = consume_receive(requester, responder, IBV_WC_LOC_PROT_ERR);
			return error ? error : IBV_WC_REM_OP_ERR;
		}
	}
	return IBV_WC_SUCCESS;
}

/* Finds the memory for a READ or WRITE. The key of an empty request is not checked. */
static int resolve_rkey(struct request *request, const struct object *responder, size_t bytes, struct scatter_list *remote)
{
	const struct qp *qp = &responder->qp;
	bool reads = request->operation == OP_READ;
	uint32_t access = reads ? IBV_ACCESS_REMOTE_READ : IBV_ACCESS_REMOTE_WRITE;
	if (!(qp->access & access) || (reads && qp->transport == RC && !qp->responder_reads))
		return refuse(responder, IBV_WC_REM_INV_REQ_ERR);
	struct ibv_sge range = {.addr = request->remote_address, .length = bytes, .lkey = request->rkey};
	bool checked = bytes || request->faults.check_empty;
	if (checked && !scatter_add_region(remote, responder, range, access) &&
	    !(request->faults.stale_key && scatter_add_revoked(remote, responder, range, access)))
		return refuse(responder, IBV_WC_REM_ACCESS_ERR);
	request->relaxed = bytes && object_at(request->rkey >> 8)->mr.access & IBV_ACCESS_RELAXED_ORDERING;
	return IBV_WC_SUCCESS;
}

static int copy_chunk(const struct object *requester, const struct scatter_list *local, const struct scatter_list *remote)
{
	struct request *request = requester->qp.request;
	if (request->moved == local->bytes)
		return IBV_WC_SUCCESS;
	struct iovec here = scatter_at(local, request->moved);
	struct iovec there = scatter_at(remote, request->moved);
	size_t bytes = MIN(MIN(here.iov_len, there.iov_len), CHUNK_BYTES);
	uint64_t cpu_before = clock_ns(CLOCK_THREAD_CPUTIME_ID);
	int error = IBV_WC_SUCCESS;
	if (request->faults.late)
		late_hold(requester->id, request, here.iov_base, there.iov_base, bytes);
	else
		error = dma_copy(request->operation == OP_READ ? FROM_PEER : TO_PEER, here.iov_base, there.iov_base, bytes);
	request->copy_ns += clock_ns(CLOCK_THREAD_CPUTIME_ID) - cpu_before;
	if (error)
		return error;
	request->moved += bytes;
	return request->moved < local->bytes ? IN_PROGRESS : IBV_WC_SUCCESS;
}

/* Reports whether a QP that was made before its port's MTU fell needs larger packets than the port carries. */
static bool exceeds_port_mtu(const struct object *qp, size_t bytes)
{
	uint8_t mtu = port_of(qp)->mtu;
	return qp->qp.mtu > mtu && bytes > 128u << mtu;
}

static int serve(struct object *object, const struct object *responder, const struct scatter_list *local)
{
	struct qp *requester = &object->qp;
	struct request *request = requester->request;
	/* With unequal MTUs only single packets arrive. A longer DC WRITE gets the worst outcome: success without data. */
	if (!request->faults.any_mtu && responder->qp.mtu != requester->mtu && local->bytes > 128u << MIN(responder->qp.mtu, requester->mtu))
		return requester->transport == DCI && request->operation == OP_WRITE ? IBV_WC_SUCCESS : refuse(responder, IBV_WC_REM_INV_REQ_ERR);
	if (request->faults.lose)
		return IBV_WC_SUCCESS;

	int status = request->consumes_receive ? check_receive_posted(requester, &responder->qp) : IBV_WC_SUCCESS;
	if (status)
		return status;
	struct scatter_list remote = {0};
	if (request->operation == OP_SEND)
		status = resolve_receive(requester, responder, local->bytes, &remote);
	else
		status = resolve_rkey(request, responder, local->bytes, &remote);
	/* An empty READ does not cross PCIe, so it orders nothing. */
	bool orders = request->faults.unordered ? local->bytes > 1 : local->bytes || request->consumes_receive;
	if (!status && !request->faults.late && orders)
		status = late_land(object->id, owner_of(responder->id), responder->id);
	if (!status)
		status = copy_chunk(object, local, &remote);
	if (!status && request->consumes_receive)
		status = consume_receive(requester, responder, IBV_WC_SUCCESS);
	return status;
}

/* Makes one attempt at the requester's current request. Returns a completion status or IN_PROGRESS. */
int respond(struct object *requester, const struct scatter_list *local)
{
	struct request *request = requester->qp.request;
	const struct process *peer = owner_of(request->target);
	struct object responder;
	int status = IBV_WC_RETRY_EXC_ERR;
	dma_begin(peer);
	if (process_alive(peer) && object_snapshot(QP, request->target, &responder) && reaches(requester, &responder) &&
	    !exceeds_port_mtu(requester, local->bytes) && !exceeds_port_mtu(&responder, local->bytes)) {
		request->responder_pid = peer->pid;
		request->responder = endpoint_of(&responder, &responder.qp.path);
		status = serve(requester, &responder, local);
	}
	dma_end();
	return status;
}

/* Completes the next receive WQE if a message has arrived for it or the QP has failed. */
static bool complete_receive(struct object *object)
{
	struct qp *qp = &object->qp;
	struct arrival *arrival = &qp->inbox->arrivals[qp->rq_head % qp->rq_size];
	struct completion completion = {.wqe_counter = qp->rq_head, .status = IBV_WC_WR_FLUSH_ERR};
	if (arrival->valid) {
		completion.cqe_opcode = arrival->opcode;
		completion.status = arrival->status;
		completion.bytes = arrival->bytes;
		completion.immediate = arrival->immediate;
		arrival->valid = false;
		if (completion.status)
			qp_fail(object);
	} else if (qp->state != IBV_QPS_ERR || (uint16_t)read_doorbell(qp->doorbell, MLX5_RCV_DBR) == qp->rq_head) {
		return false;
	}
	qp->rq_head++;
	cq_complete(object, USES_RECEIVE_CQ, completion);
	return true;
}

/* Acts on what the peer left in the QP's inbox and reports whether any receive completed. */
bool receive_queue_step(struct object *object)
{
	struct qp *qp = &object->qp;
	if (qp->transport != RC)
		return false;
	if (qp->inbox->error_event) {
		qp_fail(object);
		raise_event(object, atomic_exchange(&qp->inbox->error_event, 0));
	}
	uint32_t completed = 0;
	while (completed < qp->rq_size && complete_receive(object))
		completed++;
	return completed > 0;
}
