/* An emulated CUDA driver with one allocation, preloaded in front of the emulated RDMA device.
 * It also plays the kernel's part in dma-buf and peermem. It is compiled against include/cuda.h,
 * or by scripts/test-nvidia against NVIDIA's header.
 *
 * The CPU cannot touch `gpu_address`: the bytes are at `gpu_contents`. Work on a stream runs only
 * when the stream is synchronized, and a call without a current context aborts. */
#define _GNU_SOURCE
#include <assert.h>
#include <cuda.h>
#include <dlfcn.h>
#include <errno.h>
#include <rdma/ib_user_ioctl_cmds.h>
#include <rdma/ib_user_verbs.h>
#include <rdma/rdma_user_ioctl_cmds.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { GPU_BYTES = 16 << 20, ORDINAL = 1, DEVICE = 7 };

/* Tests read and set these. */
long gpu_address, gpu_contents;
long has_dmabuf, has_peermem, is_managed, is_pooled, copies_fail;
_Atomic long dmabuf_regions, peermem_regions, copies, flushes, sync_memops;
_Atomic long pushed_contexts, live_streams;
struct CUstream_st {
	CUdeviceptr to, from;
	size_t bytes;
} user_stream;

static struct CUctx_st { char unused; } primary;
static __thread int depth;

__attribute__((constructor)) static void allocate(void)
{
	gpu_address = (long)mmap(NULL, GPU_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	gpu_contents = (long)aligned_alloc(getpagesize(), GPU_BYTES);
}

static int on_gpu(CUdeviceptr address)
{
	return address - gpu_address < GPU_BYTES;
}

static CUdeviceptr translate(CUdeviceptr address)
{
	return on_gpu(address) ? address - gpu_address + gpu_contents : address;
}

CUresult cuGetErrorName(CUresult error, const char **name)
{
	*name = error == CUDA_ERROR_NOT_SUPPORTED ? "CUDA_ERROR_NOT_SUPPORTED" : "CUDA_ERROR_UNKNOWN";
	return CUDA_SUCCESS;
}

CUresult cuPointerGetAttributes(unsigned count, CUpointer_attribute *names, void **values,
				CUdeviceptr address)
{
	for (unsigned i = 0; i < count; i++) {
		if (names[i] == CU_POINTER_ATTRIBUTE_CONTEXT)
			*(CUcontext *)values[i] = on_gpu(address) && !is_pooled ? &primary : NULL;
		else if (names[i] == CU_POINTER_ATTRIBUTE_IS_MANAGED)
			*(unsigned *)values[i] = is_managed;
		else if (names[i] == CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL)
			*(int *)values[i] = on_gpu(address) ? ORDINAL : CU_DEVICE_INVALID;
		else
			return CUDA_ERROR_INVALID_VALUE;
	}
	return CUDA_SUCCESS;
}

CUresult cuPointerSetAttribute(const void *value, CUpointer_attribute name, CUdeviceptr address)
{
	assert(depth && name == CU_POINTER_ATTRIBUTE_SYNC_MEMOPS && on_gpu(address));
	sync_memops = *(const unsigned *)value;
	return is_pooled ? CUDA_ERROR_NOT_SUPPORTED : CUDA_SUCCESS;
}

CUresult cuDeviceGet(CUdevice *device, int ordinal)
{
	assert(ordinal == ORDINAL);
	*device = DEVICE;
	return CUDA_SUCCESS;
}

CUresult cuDevicePrimaryCtxRetain(CUcontext *context, CUdevice device)
{
	assert(device == DEVICE);
	*context = &primary;
	return CUDA_SUCCESS;
}

CUresult cuCtxPushCurrent(CUcontext context)
{
	assert(context == &primary);
	depth++;
	pushed_contexts++;
	return CUDA_SUCCESS;
}

CUresult cuCtxPopCurrent(CUcontext *context)
{
	assert(depth);
	depth--;
	pushed_contexts--;
	*context = &primary;
	return CUDA_SUCCESS;
}

CUresult cuStreamCreate(CUstream *stream, unsigned flags)
{
	assert(depth && flags == CU_STREAM_NON_BLOCKING);
	*stream = calloc(1, sizeof **stream);
	live_streams++;
	return CUDA_SUCCESS;
}

CUresult cuStreamDestroy(CUstream stream)
{
	free(stream);
	live_streams--;
	return CUDA_SUCCESS;
}

CUresult cuMemcpyAsync(CUdeviceptr to, CUdeviceptr from, size_t bytes, CUstream stream)
{
	assert(depth && !stream->bytes);
	*stream = (struct CUstream_st){to, from, bytes};
	copies++;
	return copies_fail ? CUDA_ERROR_UNKNOWN : CUDA_SUCCESS;
}

CUresult cuStreamSynchronize(CUstream stream)
{
	assert(depth);
	if (stream->bytes)
		memcpy((void *)translate(stream->to), (void *)translate(stream->from), stream->bytes);
	stream->bytes = 0;
	return CUDA_SUCCESS;
}

CUresult cuCtxSynchronize(void)
{
	return cuStreamSynchronize(&user_stream);
}

CUresult cuMemHostAlloc(void **address, size_t bytes, unsigned flags)
{
	assert(depth && flags == CU_MEMHOSTALLOC_PORTABLE);
	*address = aligned_alloc(getpagesize(), bytes);
	return CUDA_SUCCESS;
}

CUresult cuFlushGPUDirectRDMAWrites(CUflushGPUDirectRDMAWritesTarget target,
				    CUflushGPUDirectRDMAWritesScope scope)
{
	assert(depth && target == CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TARGET_CURRENT_CTX);
	assert(scope == CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TO_OWNER);
	flushes++;
	return CUDA_SUCCESS;
}

/* A dma-buf is a file that holds its range. */
struct range {
	uint64_t start, bytes;
};

CUresult cuMemGetHandleForAddressRange(void *handle, CUdeviceptr address, size_t bytes,
				       CUmemRangeHandleType type, unsigned long long flags)
{
	assert(depth && type == CU_MEM_RANGE_HANDLE_TYPE_DMA_BUF_FD && !flags);
	assert((address | bytes) % getpagesize() == 0 && on_gpu(address) && on_gpu(address + bytes - 1));
	if (!has_dmabuf)
		return CUDA_ERROR_NOT_SUPPORTED;
	struct range range = {translate(address), bytes};
	int fd = *(int *)handle = memfd_create("dmabuf", MFD_CLOEXEC);
	return pwrite(fd, &range, sizeof range, 0) < 0 ? CUDA_ERROR_UNKNOWN : CUDA_SUCCESS;
}

struct registration {
	struct ib_uverbs_cmd_hdr header;
	struct ib_uverbs_reg_mr body;
};

/* peermem: an ordinary registration accepts a GPU address. */
ssize_t write(int fd, const void *data, size_t bytes)
{
	ssize_t (*next)(int, const void *, size_t) = dlsym(RTLD_NEXT, "write");
	struct registration command = {0};
	if (bytes == sizeof command)
		memcpy(&command, data, bytes);
	if (command.header.command != IB_USER_VERBS_CMD_REG_MR || !on_gpu(command.body.start))
		return next(fd, data, bytes);
	if (!has_peermem) {
		errno = EFAULT;
		return -1;
	}
	command.body.start = translate(command.body.start);
	peermem_regions++;
	return next(fd, &command, bytes);
}

static __u64 *attribute(struct ib_uverbs_ioctl_hdr *call, int id)
{
	for (int i = 0; i < call->num_attrs; i++)
		if (call->attrs[i].attr_id == id)
			return &call->attrs[i].data;
	abort();
}
#define ATTRIBUTE(name) (*attribute(call, UVERBS_ATTR_REG_DMABUF_MR_##name))

/* Turns the ioctl of the genuine ibv_reg_dmabuf_mr into an ordinary registration. */
int ioctl(int fd, unsigned long request, struct ib_uverbs_ioctl_hdr *call)
{
	if (request != RDMA_VERBS_IOCTL || call->object_id != UVERBS_OBJECT_MR ||
	    call->method_id != UVERBS_METHOD_REG_DMABUF_MR)
		return syscall(SYS_ioctl, fd, request, call);
	struct range range;
	if (pread(ATTRIBUTE(FD), &range, sizeof range, 0) < 0)
		return -1;
	assert(ATTRIBUTE(OFFSET) + ATTRIBUTE(LENGTH) <= range.bytes);
	struct ib_uverbs_reg_mr_resp response;
	struct registration command = {
		{IB_USER_VERBS_CMD_REG_MR, sizeof command / 4, sizeof response / 4},
		{(uintptr_t)&response, range.start + ATTRIBUTE(OFFSET), ATTRIBUTE(LENGTH),
		 ATTRIBUTE(IOVA), ATTRIBUTE(PD_HANDLE), ATTRIBUTE(ACCESS_FLAGS)},
	};
	if (write(fd, &command, sizeof command) < 0)
		return -1;
	ATTRIBUTE(HANDLE) = response.mr_handle;
	*(uint32_t *)ATTRIBUTE(RESP_LKEY) = response.lkey;
	*(uint32_t *)ATTRIBUTE(RESP_RKEY) = response.rkey;
	dmabuf_regions++;
	return 0;
}
