/* The commands that describe the device and its ports. */
#include "device.h"

enum { PHYSICAL_DISABLED = 3, PHYSICAL_LINK_UP = 5 };

static const struct port *first_port(const struct object *context)
{
	return &self->ports[port_index(context->file.device, 1)];
}

static int count_ports(const struct object *context)
{
	int count = 1;
	while (port_index(context->file.device, count + 1) >= 0)
		count++;
	return count;
}

int get_context(const struct command *command)
{
	struct object *context = command->context;
	if (fault_active("gone", first_port(context), NULL))
		return ENODEV;
	int error = event_file_open(&context->file.events);
	if (error)
		return error;

	const struct ib_uverbs_get_context *in = command->in;
	const struct mlx5_ib_alloc_ucontext_req_v2 *vendor_in = (const void *)(in + 1);
	struct ib_uverbs_get_context_resp *out = command->out;
	struct mlx5_ib_alloc_ucontext_resp *vendor_out = (void *)(out + 1);
	out->async_fd = context->file.events.user_fd;
	out->num_comp_vectors = VECTORS;
	*vendor_out = (struct mlx5_ib_alloc_ucontext_resp){
		.qp_tab_size = 1 << 18,
		.bf_reg_size = 512,
		.tot_bfregs = vendor_in->total_num_bfregs,
		.cache_line_size = 64,
		.max_sq_desc_sz = MAX_SEGMENTS * sizeof(struct mlx5_wqe_data_seg),
		.max_rq_desc_sz = 512,
		.max_send_wqebb = MAX_QUEUE_DEPTH,
		.max_recv_wr = MAX_QUEUE_DEPTH,
		.max_srq_recv_wr = MAX_QUEUE_DEPTH,
		.num_ports = count_ports(context),
		.response_length = sizeof *vendor_out,
		.cqe_version = 1,
		.cmds_supp_uhw = MLX5_USER_CMDS_SUPP_UHW_QUERY_DEVICE | MLX5_USER_CMDS_SUPP_UHW_CREATE_AH,
	};
	return 0;
}

int query_device(const struct command *command)
{
	__be64 guid = first_port(command->context)->gids[0].global.interface_id;
	struct ib_uverbs_query_device_resp *out = command->out;
	*out = (struct ib_uverbs_query_device_resp){
		.fw_ver = UINT64_C(22) << 32,
		.node_guid = guid,
		.sys_image_guid = guid,
		.vendor_id = 0x2c9,
		.vendor_part_id = 0x101d,
		.max_mr_size = UINT64_MAX,
		.page_size_cap = ~UINT64_C(0xfff),
		.max_qp = MAX_OBJECTS,
		.max_qp_wr = MAX_QUEUE_DEPTH,
		.max_sge = 30,
		.max_sge_rd = 30,
		.max_cq = MAX_OBJECTS,
		.max_cqe = MAX_CQE,
		.max_mr = MAX_OBJECTS,
		.max_pd = MAX_OBJECTS,
		.max_qp_rd_atom = MAX_READS,
		.max_qp_init_rd_atom = MAX_READS,
		.max_res_rd_atom = MAX_READS * MAX_OBJECTS,
		.max_ah = MAX_OBJECTS,
		.max_srq = MAX_OBJECTS,
		.max_srq_wr = MAX_QUEUE_DEPTH - 1,
		.max_srq_sge = 31,
		.max_pkeys = MAX_PKEYS,
		.phys_port_cnt = count_ports(command->context),
	};
	return 0;
}

int query_device_ex(const struct command *command)
{
	struct ib_uverbs_ex_query_device_resp *out = command->out;
	out->response_length = MIN(command->out_size, sizeof *out);
	return query_device(command);
}

static void fail_context(struct object *context)
{
	context->file.failed = true;
	raise_event(context, IBV_EVENT_DEVICE_FATAL);
	FOR_EACH(qp, QP)
		if (qp->context == context)
			qp_fail(qp);
}

int query_port(const struct command *command)
{
	const struct ib_uverbs_query_port *in = command->in;
	int index = port_index(command->context->file.device, in->port_num);
	if (index < 0)
		return EINVAL;
	const struct port *port = &self->ports[index];
	if (fault_take("fatal", port, NULL)) {
		fail_context(command->context);
		return EIO;
	}
	struct ib_uverbs_query_port_resp *out = command->out;
	*out = (struct ib_uverbs_query_port_resp){
		.max_msg_sz = 1 << 30,
		.gid_tbl_len = MAX_GIDS,
		.pkey_tbl_len = port->pkey_count,
		.lid = port->lid,
		.sm_lid = port->infiniband ? 1 : 0,
		.state = port->down ? IBV_PORT_DOWN : IBV_PORT_ACTIVE,
		.phys_state = port->down ? PHYSICAL_DISABLED : PHYSICAL_LINK_UP,
		.max_mtu = IBV_MTU_4096,
		.active_mtu = port->mtu,
		.active_width = port->width,
		.active_speed = port->speed,
		.link_layer = port->infiniband ? IBV_LINK_LAYER_INFINIBAND : IBV_LINK_LAYER_ETHERNET,
		.flags = port->grh_required ? IBV_QPF_GRH_REQUIRED : 0,
	};
	return 0;
}
