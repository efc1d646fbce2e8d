/* The two methods of the ioctl interface that open a context. Only there can a kernel say that it takes optional access
 * flags; without that, libibverbs removes IBV_ACCESS_RELAXED_ORDERING from every registration. All other methods get ENOTTY,
 * after which libibverbs sends its commands with write. */
#include "device.h"
#include <rdma/ib_user_ioctl_cmds.h>
#include <rdma/rdma_user_ioctl_cmds.h>

static struct ib_uverbs_attr *find_attribute(struct ib_uverbs_ioctl_hdr *header, uint16_t id)
{
	for (struct ib_uverbs_attr *attribute = header->attrs; attribute < header->attrs + header->num_attrs; attribute++)
		if (attribute->attr_id == id)
			return attribute;
	return NULL;
}

static void put_attribute(struct ib_uverbs_ioctl_hdr *header, uint16_t id, const void *value, size_t size)
{
	struct ib_uverbs_attr *attribute = find_attribute(header, id);
	if (!attribute)
		return;
	memset(POINTER(attribute->data), 0, attribute->len);
	memcpy(POINTER(attribute->data), value, MIN(size, attribute->len));
	attribute->flags |= UVERBS_ATTR_F_VALID_OUTPUT;
}

static int get_context_by_ioctl(struct object *context, struct ib_uverbs_ioctl_hdr *header)
{
	struct {
		struct ib_uverbs_get_context generic;
		struct mlx5_ib_alloc_ucontext_req_v2 vendor;
	} in = {0};
	struct {
		struct ib_uverbs_get_context_resp generic;
		struct mlx5_ib_alloc_ucontext_resp vendor;
	} out = {0};
	const struct ib_uverbs_attr *vendor_in = find_attribute(header, UVERBS_ATTR_UHW_IN);
	if (vendor_in && vendor_in->len > sizeof vendor_in->data) /* other providers send none, or a few bytes inline */
		memcpy(&in.vendor, POINTER(vendor_in->data), MIN(sizeof in.vendor, vendor_in->len));
	faults_refresh();
	int error = get_context(&(struct command){.context = context, .in = &in, .out = &out});
	if (error)
		return error;

	uint64_t support = IB_UVERBS_CORE_SUPPORT_OPTIONAL_MR_ACCESS;
	put_attribute(header, UVERBS_ATTR_GET_CONTEXT_CORE_SUPPORT, &support, sizeof support);
	put_attribute(header, UVERBS_ATTR_GET_CONTEXT_NUM_COMP_VECTORS, &out.generic.num_comp_vectors, sizeof out.generic.num_comp_vectors);
	put_attribute(header, UVERBS_ATTR_UHW_OUT, &out.vendor, sizeof out.vendor);
	return 0;
}

int run_ioctl(struct object *context, unsigned long request, void *argument)
{
	struct ib_uverbs_ioctl_hdr *header = argument;
	if (request != RDMA_VERBS_IOCTL)
		return ENOTTY;
	if (header->object_id == UVERBS_OBJECT_DEVICE && header->method_id == UVERBS_METHOD_GET_CONTEXT)
		return get_context_by_ioctl(context, header);
	if (header->object_id == UVERBS_OBJECT_ASYNC_EVENT && header->method_id == UVERBS_METHOD_ASYNC_EVENT_ALLOC) {
		struct ib_uverbs_attr *fd = find_attribute(header, UVERBS_ATTR_ASYNC_EVENT_ALLOC_FD_HANDLE);
		if (!fd)
			return EINVAL;
		fd->data = context->file.events.user_fd;
		return 0;
	}
	return ENOTTY;
}
