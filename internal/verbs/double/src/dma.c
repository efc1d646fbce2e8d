/* Memory keys, and copies between processes.
 *
 * Once a region is deregistered or a QP is stopped, no byte may move through it. A lock would ensure that, but a
 * requester that gets SIGSTOP while holding it would block the responder. So copies are revocable instead:
 *
 *   requester: dma_begin, look the peer's objects up, dma_copy..., dma_end
 *   responder: invalidate an object, dma_fence
 *
 * The iovec of each copy is in shared memory. dma_fence zeroes its length, then waits until the requester has reached
 * dma_end, is dead or is stopped. A stopped thread is outside the system call, and copies nothing when it resumes. */
#include "device.h"

static pid_t peer_pid;

/* The constant low byte keeps a key that is off by one from naming the next region. */
uint32_t memory_key(uint32_t id)
{
	return id << 8 | 0x5a;
}

void scatter_add(struct scatter_list *list, void *address, size_t bytes)
{
	list->entries[list->count++] = (struct iovec){address, bytes};
	list->bytes += bytes;
}

static bool scatter_add_within(struct scatter_list *list, const struct object *qp, const struct object *region, struct ibv_sge range, uint32_t access)
{
	const struct mr *mr = &region->mr;
	if (region->uses[USES_PD] != qp->uses[USES_PD] || access & ~mr->access)
		return false;
	if (range.addr < mr->iova || range.length > mr->length || range.addr - mr->iova > mr->length - range.length)
		return false;
	scatter_add(list, POINTER(mr->start + range.addr - mr->iova), range.length);
	return true;
}

/* Appends a range if its key, protection domain, rights and bounds allow the QP to use it. */
bool scatter_add_region(struct scatter_list *list, const struct object *qp, struct ibv_sge range, uint32_t access)
{
	struct object region;
	if (!object_snapshot(MR, range.lkey >> 8, &region) || memory_key(region.id) != range.lkey)
		return false;
	return scatter_add_within(list, qp, &region, range, access);
}

/* The fault `stalekey`. A deregistered region stays in its table entry until another object takes that. */
bool scatter_add_revoked(struct scatter_list *list, const struct object *qp, struct ibv_sge range, uint32_t access)
{
	const struct object *region = object_at(range.lkey >> 8);
	return !region->id && region->kind == MR && scatter_add_within(list, qp, region, range, access);
}

bool scatter_add_segment(struct scatter_list *list, const struct object *qp, const struct mlx5_wqe_data_seg *segment, uint32_t access)
{
	struct ibv_sge range = {.addr = be64toh(segment->addr), .length = be32toh(segment->byte_count), .lkey = be32toh(segment->lkey)};
	if (!range.length)
		range.length = 1u << 31; /* the adapter's meaning of 0 */
	return scatter_add_region(list, qp, range, access);
}

/* Returns the contiguous memory from an offset on, which must be inside the list. */
struct iovec scatter_at(const struct scatter_list *list, size_t offset)
{
	const struct iovec *entry = list->entries;
	for (; offset >= entry->iov_len; entry++)
		offset -= entry->iov_len;
	return (struct iovec){(char *)entry->iov_base + offset, entry->iov_len - offset};
}

void dma_begin(const struct process *peer)
{
	static uint64_t sequence;
	peer_pid = peer->pid;
	self->dma.cancelled = false;
	self->dma.window = ++sequence * MAX_PROCESSES + (peer - processes);
}

void dma_end(void)
{
	self->dma.window = 0;
}

/* Returns a completion status, or IN_PROGRESS if the peer cancelled the copy and the caller has to start over. */
int dma_copy(enum direction direction, void *local, void *remote, size_t bytes)
{
	self->dma.remote.iov_base = remote;
	self->dma.remote.iov_len = bytes;
	atomic_thread_fence(memory_order_seq_cst);
	if (self->dma.cancelled)
		return IN_PROGRESS;

	const struct iovec here = {local, bytes};
	const struct iovec *there = (const struct iovec *)&self->dma.remote;
	ssize_t copied = (direction == TO_PEER ? process_vm_writev : process_vm_readv)(peer_pid, &here, 1, there, 1, 0);
	if (copied == (ssize_t)bytes)
		return IBV_WC_SUCCESS;
	if (self->dma.remote.iov_len == 0)
		return IN_PROGRESS;
	return copied < 0 && errno == ESRCH ? IBV_WC_RETRY_EXC_ERR : IBV_WC_REM_OP_ERR;
}

static bool engine_stopped(const struct process *process)
{
	char path[64], state = 0;
	snprintf(path, sizeof path, "/proc/%d/task/%d/stat", process->pid, process->engine_tid);
	FILE *file = fopen(path, "re");
	if (!file)
		return false;
	int fields = fscanf(file, "%*d %*s %c", &state); /* the thread's name has no spaces */
	fclose(file);
	return fields == 1 && (state == 'T' || state == 't');
}

void dma_fence(void)
{
	for (struct process *peer = processes; peer < processes + process_count(); peer++) {
		uint64_t window = peer->dma.window;
		if (peer == self || &processes[window % MAX_PROCESSES] != self)
			continue;
		peer->dma.cancelled = true;
		atomic_thread_fence(memory_order_seq_cst);
		peer->dma.remote.iov_len = 0;
		atomic_thread_fence(memory_order_seq_cst);
		while (peer->dma.window == window && process_alive(peer) && !engine_stopped(peer))
			usleep(50);
	}
}
