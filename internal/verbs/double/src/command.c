/* The uverbs file: opening, closing, command dispatch, and the commands for simple objects. All return 0 or an errno. */
#include "device.h"
#include <sys/mman.h>

int context_open(int fd, int device)
{
	if (device < CM_DEVICE || device >= device_count)
		return ENOENT;
	if (!self) {
		fabric_attach();
		reports_open();
		engine_start();
	}
	struct object *context = object_create(NULL, CONTEXT);
	context->file.device = device;
	context->file.events.device_fd = -1;
	bind_fd(fd, context);
	return 0;
}

/* Closing a context destroys everything that was created through it. */
void file_close(struct object *file)
{
	for (enum kind kind = 0; file->kind == CONTEXT && kind < CONTEXT; kind++) {
		struct object *next;
		for (struct object *object = LIST_FIRST(&live_objects[kind]); object; object = next) {
			next = LIST_NEXT(object, link);
			if (object->context == file)
				object_destroy(object);
		}
	}
	object_destroy(file);
}

static struct object *create_in_pd(const struct command *command, enum kind kind, uint32_t pd)
{
	if (!object_find(command->context, PD, pd))
		return NULL;
	struct object *object = object_create(command->context, kind);
	object_use(object, USES_PD, pd);
	return object;
}

static int alloc_pd(const struct command *command)
{
	struct ib_uverbs_alloc_pd_resp *out = command->out;
	struct mlx5_ib_alloc_pd_resp *vendor = (void *)(out + 1);
	out->pd_handle = object_create(command->context, PD)->id;
	vendor->pdn = out->pd_handle;
	return 0;
}

/* Returns the errno that a fault injects into a command, or 0. */
static int injected_error(const struct command *command, const char *kind)
{
	uint64_t error = 0;
	fault_take(kind, &self->ports[port_index(command->context->file.device, 1)], &error);
	return error;
}

static uint32_t last_deregistered;

/* mlx5 keeps a cache of memory keys, so a new region can get the key of the last one. `samekey` makes that certain. */
static struct object *create_region(const struct command *command, uint32_t pd)
{
	if (!last_deregistered || !fault_active("samekey", &self->ports[port_index(command->context->file.device, 1)], NULL))
		return create_in_pd(command, MR, pd);
	uint32_t serial = self->serial;
	self->serial = last_deregistered;
	struct object *region = create_in_pd(command, MR, pd);
	self->serial = serial;
	last_deregistered = 0;
	return region;
}

static int reg_mr(const struct command *command)
{
	const struct ib_uverbs_reg_mr *in = command->in;
	uint64_t page_offset = in->start % getpagesize();
	if (in->start + in->length <= in->start || in->hca_va % getpagesize() != page_offset)
		return EINVAL;
	if (in->access_flags & (IBV_ACCESS_REMOTE_WRITE | IBV_ACCESS_REMOTE_ATOMIC) && !(in->access_flags & IBV_ACCESS_LOCAL_WRITE))
		return EINVAL;
	if (msync(POINTER(in->start - page_offset), in->length + page_offset, MS_ASYNC))
		return EFAULT; /* part of the range is not mapped */
	int error = injected_error(command, "nopin");
	if (error)
		return error;
	struct object *region = create_region(command, in->pd_handle);
	if (!region)
		return EINVAL;
	region->mr = (struct mr){.start = in->start, .length = in->length, .iova = in->hca_va, .access = in->access_flags};

	struct ib_uverbs_reg_mr_resp *out = command->out;
	out->mr_handle = region->id;
	out->lkey = out->rkey = memory_key(region->id);
	return 0;
}

/* The kernel pins a queue's buffer too, but it is ordinary memory: only the memlock limit can refuse it. */
static int pin_and_create_cq(const struct command *command)
{
	uint64_t error = 0;
	fault_active("nopin", &self->ports[port_index(command->context->file.device, 1)], &error);
	return error == ENOMEM || error == EPERM ? injected_error(command, "nopin") : create_cq(command);
}

static int create_channel(const struct command *command)
{
	struct event_file events;
	int error = event_file_open(&events);
	if (error)
		return error;
	struct object *channel = object_create(command->context, CHANNEL);
	channel->file.events = events;
	bind_fd(events.user_fd, channel);

	struct ib_uverbs_create_comp_channel_resp *out = command->out;
	out->fd = events.user_fd;
	return 0;
}

/* A DC target needs a shared receive queue to exist. Receiving into one is not emulated. */
static int create_srq(const struct command *command)
{
	const struct ib_uverbs_create_srq *in = command->in;
	struct object *srq = create_in_pd(command, SRQ, in->pd_handle);
	if (!srq)
		return EINVAL;
	struct ib_uverbs_create_srq_resp *out = command->out;
	struct mlx5_ib_create_srq_resp *vendor = (void *)(out + 1);
	out->srq_handle = vendor->srqn = srq->id;
	out->max_wr = in->max_wr;
	out->max_sge = in->max_sge;
	return 0;
}

/* libmlx5 sends this command on RoCE only. The address itself reaches the device in each WQE. */
static int create_ah(const struct command *command)
{
	const struct ib_uverbs_create_ah *in = command->in;
	struct ib_uverbs_qp_dest path = {.is_global = in->attr.is_global, .sgid_index = in->attr.grh.sgid_index, .port_num = in->attr.port_num};
	memcpy(path.dgid, in->attr.grh.dgid, sizeof path.dgid);
	int port = port_index(command->context->file.device, path.port_num);
	if (port < 0 || !path_valid(&self->ports[port], &path))
		return EINVAL;
	int error = resolve_neighbour(&self->ports[port], &path);
	if (error)
		return error;
	struct object *ah = create_in_pd(command, AH, in->pd_handle);
	if (!ah)
		return EINVAL;
	struct ib_uverbs_create_ah_resp *out = command->out;
	out->ah_handle = ah->id;
	return 0;
}

static int destroy(const struct command *command, enum kind kind, uint32_t handle)
{
	struct object *object = object_find(command->context, kind, handle);
	if (!object)
		return EINVAL;
	if (object->users)
		return EBUSY;
	object_destroy(object);
	return 0;
}

static int dereg_mr(const struct command *command)
{
	const struct ib_uverbs_dereg_mr *in = command->in;
	int error = injected_error(command, "nounpin");
	if (!error && !(error = destroy(command, MR, in->mr_handle)))
		last_deregistered = in->mr_handle;
	return error;
}

#define PLAIN(name) IB_USER_VERBS_CMD_##name
#define EXTENDED(name) (IB_USER_VERBS_CMD_FLAG_EXTENDED | IB_USER_VERBS_EX_CMD_##name)

static int dispatch(uint32_t number, const struct command *command)
{
	static const struct {
		uint32_t number;
		int (*run)(const struct command *);
	} handlers[] = {
		{PLAIN(GET_CONTEXT), get_context},
		{PLAIN(QUERY_DEVICE), query_device},
		{EXTENDED(QUERY_DEVICE), query_device_ex},
		{PLAIN(QUERY_PORT), query_port},
		{PLAIN(ALLOC_PD), alloc_pd},
		{PLAIN(REG_MR), reg_mr},
		{PLAIN(CREATE_COMP_CHANNEL), create_channel},
		{PLAIN(CREATE_CQ), pin_and_create_cq},
		{PLAIN(CREATE_SRQ), create_srq},
		{PLAIN(CREATE_AH), create_ah},
		{PLAIN(CREATE_QP), create_qp},
		{PLAIN(MODIFY_QP), modify_qp},
		{EXTENDED(MODIFY_QP), modify_qp_ex},
		{PLAIN(QUERY_QP), query_qp},
	};
	for (size_t i = 0; i < LENGTH(handlers); i++)
		if (handlers[i].number == number)
			return command->context->file.failed ? EIO : handlers[i].run(command);

	/* Destroying works on a failed device too. */
	switch (number) {
	case PLAIN(DESTROY_QP):
		return destroy_qp(command);
	case PLAIN(DESTROY_CQ):
		return destroy_cq(command);
	case PLAIN(DEALLOC_PD):
		return destroy(command, PD, ((const struct ib_uverbs_dealloc_pd *)command->in)->pd_handle);
	case PLAIN(DEREG_MR):
		return dereg_mr(command);
	case PLAIN(DESTROY_SRQ):
		return destroy(command, SRQ, ((const struct ib_uverbs_destroy_srq *)command->in)->srq_handle);
	case PLAIN(DESTROY_AH):
		return destroy(command, AH, ((const struct ib_uverbs_destroy_ah *)command->in)->ah_handle);
	}
	return EOPNOTSUPP;
}

int run_command(struct object *context, const void *message, size_t size)
{
	/* The library's structures may be shorter or longer than ours, so handlers work on zero-padded copies. */
	uint64_t request[128] = {0}, response[256] = {0};
	memcpy(request, message, MIN(size, sizeof request));
	const struct ib_uverbs_cmd_hdr *header = (const void *)request;
	const struct ib_uverbs_ex_cmd_hdr *extension = (const void *)(header + 1);

	struct command command = {.context = context, .in = header + 1, .out = response};
	size_t response_size = header->out_words * 4;
	if (header->command & IB_USER_VERBS_CMD_FLAG_EXTENDED) {
		command.in = extension + 1;
		command.out_size = header->out_words * 8;
		response_size = command.out_size + extension->provider_out_words * 8;
	}
	if (response_size > sizeof response / 2)
		return EINVAL;

	faults_refresh();
	int error = dispatch(header->command, &command);
	if (!error && response_size)
		memcpy(POINTER(extension->response), response, response_size); /* plain commands also begin with this address */
	return error;
}
