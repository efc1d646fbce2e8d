/* An emulated CUDA driver with eight GPUs, preloaded in front of the emulated RDMA device.
 * It also plays the kernel's part in dma-buf and peermem. It is compiled against include/cuda.h,
 * or by scripts/test-nvidia against NVIDIA's header.
 *
 * The CPU cannot touch `gpu_address`: the bytes are at `gpu_contents`. Work on a stream runs only
 * when the stream is synchronized, and a call without a current context aborts.
 *
 * Each GPU has 256 MiB. Tests use the first half, which starts with two allocations of 8 MiB, and
 * cuMemAlloc has the second. EMULATED_GPU turns on dma-buf, and names a fault of every path, or
 * "healthy". EMULATED_GPUS makes fewer GPUs visible.
 *
 * One graph capture can run at a time. Its rules are those of cuThreadExchangeStreamCaptureMode in
 * the driver's reference, and of "Prohibited and Unhandled Operations" in the programming guide. */
#define _GNU_SOURCE
#include <assert.h>
#include <cuda.h>
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <rdma/ib_user_ioctl_cmds.h>
#include <rdma/ib_user_ioctl_verbs.h>
#include <rdma/ib_user_verbs.h>
#include <rdma/rdma_user_ioctl_cmds.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { GPUS = 8, GPU_BYTES = 256 << 20, ALLOCATION_BYTES = 8 << 20, FIRST_DEVICE = 7 };
enum { ADAPTERS = 8, MAX_FILES = 1 << 16, MAX_REGIONS = 1 << 12, MAX_PINNED = 1 << 11 };

/* What can be wrong between an adapter and a GPU. The last two misdirect only long regions. */
enum { HEALTHY, MISDIRECTED, MISDIRECTED_WRITES, MISDIRECTED_PEERMEM, REFUSED, REFUSED_WRITES, LONG_WRITES, LONG_READS };
enum { LONG_BYTES = 1 << 20 };

/* Tests read and set these. */
long gpu_address, gpu_contents, stray_contents, path_faults[GPUS][ADAPTERS];
long has_dmabuf, has_peermem, is_managed, is_pooled, copies_fail, forbids_rdma, is_full;
long bar_bytes; /* what the regions of one GPU may add up to, or 0 for no limit */
_Atomic long dmabuf_regions, peermem_regions, host_regions, copies, copied_bytes, flushes, sync_memops;
uint64_t io_ranges[MAX_REGIONS][2]; /* the I/O addresses of the latest GPU regions, in a ring */
_Atomic long pushed_contexts, created_streams, queued_copies, synchronizations;
struct CUstream_st {
	CUdeviceptr to, from;
	size_t bytes;
	struct CUstream_st *next;
} default_stream, user_stream;
long cannot_pin;
_Atomic long pins, pinned_bytes, pageable_copies, waits[GPUS];
long capture_blocks; /* the captured stream was created without CU_STREAM_NON_BLOCKING */

static _Atomic(CUstream) captured;
static _Atomic int capture_mode, capture_invalidated;
static __thread int is_capturing;
static __thread CUstreamCaptureMode thread_mode = CU_STREAM_CAPTURE_MODE_GLOBAL;

static struct CUctx_st { _Atomic size_t allocated; } primary[GPUS];
static __thread CUcontext current;
static __thread int depth;
static int adapter_of[MAX_FILES];
static pthread_mutex_t bar_lock = PTHREAD_MUTEX_INITIALIZER; /* guards the next two */
static struct region {
	int fd, gpu;
	uint32_t handle;
	size_t bytes; /* 0 if the entry is free */
} open_regions[MAX_REGIONS];
static size_t registrations;

static pthread_mutex_t pin_lock = PTHREAD_MUTEX_INITIALIZER; /* guards the next one */
static struct pinned {
	CUdeviceptr start;
	size_t bytes; /* 0 if the entry is free */
} pinned[MAX_PINNED];

static long map(int protection)
{
	int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
	return (long)mmap(NULL, (size_t)GPUS * GPU_BYTES, protection, flags, -1, 0);
}

__attribute__((constructor)) static void start(void)
{
	gpu_address = map(PROT_NONE);
	gpu_contents = map(PROT_READ | PROT_WRITE);
	stray_contents = map(PROT_READ | PROT_WRITE);
	const char *mode = getenv("EMULATED_GPU");
	if (!mode)
		return;
	has_dmabuf = 1;
	bar_bytes = !strcmp(mode, "small BAR1") ? LONG_BYTES : 0;
	int fault = !strcmp(mode, "misdirected") ? MISDIRECTED :
		    !strcmp(mode, "refused")     ? REFUSED :
		    !strcmp(mode, "long writes") ? LONG_WRITES :
		    !strcmp(mode, "long reads")  ? LONG_READS : HEALTHY;
	for (int i = 0; i < GPUS * ADAPTERS; i++)
		path_faults[i / ADAPTERS][i % ADAPTERS] = fault;
}

static int on_gpu(CUdeviceptr address)
{
	return address - gpu_address < (size_t)GPUS * GPU_BYTES;
}

static int ordinal_of(CUdeviceptr address)
{
	return on_gpu(address) ? (int)((address - gpu_address) / GPU_BYTES) : CU_DEVICE_INVALID;
}

static unsigned long long buffer_id(CUdeviceptr address)
{
	size_t index = (address - gpu_address) % GPU_BYTES / ALLOCATION_BYTES;
	return on_gpu(address) ? 1 + 3 * ordinal_of(address) + (index < 2 ? index : 2) : 0;
}

static CUdeviceptr translate(CUdeviceptr address)
{
	return on_gpu(address) ? address - gpu_address + gpu_contents : address;
}

CUresult cuThreadExchangeStreamCaptureMode(CUstreamCaptureMode *mode)
{
	CUstreamCaptureMode previous = thread_mode;
	assert(*mode <= CU_STREAM_CAPTURE_MODE_RELAXED);
	thread_mode = *mode;
	*mode = previous;
	return CUDA_SUCCESS;
}

CUresult cuStreamBeginCapture(CUstream stream, CUstreamCaptureMode mode)
{
	assert(!captured && (uintptr_t)stream > 1);
	capture_mode = mode;
	capture_invalidated = 0;
	is_capturing = 1;
	captured = stream;
	return CUDA_SUCCESS;
}

CUresult cuStreamEndCapture(CUstream stream, CUgraph *graph)
{
	assert(is_capturing && captured == stream);
	captured = NULL;
	is_capturing = 0;
	*graph = NULL;
	return capture_invalidated ? CUDA_ERROR_STREAM_CAPTURE_INVALIDATED : CUDA_SUCCESS;
}

static CUresult invalidate_capture(void)
{
	capture_invalidated = 1;
	return CUDA_ERROR_STREAM_CAPTURE_UNSUPPORTED;
}

/* Whether this thread may not make "potentially unsafe" calls. CUDA does not list those, so here
 * they are all calls that allocate, wait, copy or change memory's properties. */
static int is_prohibited(void)
{
	if (!captured || thread_mode == CU_STREAM_CAPTURE_MODE_RELAXED)
		return 0;
	if (is_capturing)
		return capture_mode != CU_STREAM_CAPTURE_MODE_RELAXED;
	return capture_mode == CU_STREAM_CAPTURE_MODE_GLOBAL && thread_mode == CU_STREAM_CAPTURE_MODE_GLOBAL;
}

/* Whether a stream is being captured, or is the legacy stream and includes one that is. */
static int touches_capture(CUstream stream)
{
	return captured && (stream == captured || ((uintptr_t)stream <= 1 && capture_blocks));
}

CUresult cuStreamIsCapturing(CUstream stream, CUstreamCaptureStatus *status)
{
	assert(depth);
	if ((uintptr_t)stream <= 1 && touches_capture(stream))
		return CUDA_ERROR_STREAM_CAPTURE_IMPLICIT;
	*status = touches_capture(stream) ? CU_STREAM_CAPTURE_STATUS_ACTIVE : CU_STREAM_CAPTURE_STATUS_NONE;
	return CUDA_SUCCESS;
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
			*(CUcontext *)values[i] = on_gpu(address) && !is_pooled ? &primary[ordinal_of(address)] : NULL;
		else if (names[i] == CU_POINTER_ATTRIBUTE_IS_MANAGED)
			*(unsigned *)values[i] = is_managed;
		else if (names[i] == CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL)
			*(int *)values[i] = ordinal_of(address);
		else if (names[i] == CU_POINTER_ATTRIBUTE_BUFFER_ID)
			*(unsigned long long *)values[i] = buffer_id(address);
		else if (names[i] == CU_POINTER_ATTRIBUTE_IS_GPU_DIRECT_RDMA_CAPABLE)
			*(unsigned *)values[i] = !forbids_rdma;
		else
			return CUDA_ERROR_INVALID_VALUE;
	}
	return CUDA_SUCCESS;
}

CUresult cuPointerSetAttribute(const void *value, CUpointer_attribute name, CUdeviceptr address)
{
	assert(depth && name == CU_POINTER_ATTRIBUTE_SYNC_MEMOPS && on_gpu(address));
	if (is_prohibited())
		return invalidate_capture();
	sync_memops = *(const unsigned *)value;
	return is_pooled ? CUDA_ERROR_NOT_SUPPORTED : CUDA_SUCCESS;
}

CUresult cuInit(unsigned flags)
{
	return flags ? CUDA_ERROR_INVALID_VALUE : CUDA_SUCCESS;
}

CUresult cuDeviceGetCount(int *count)
{
	const char *visible = getenv("EMULATED_GPUS");
	*count = visible ? atoi(visible) : GPUS;
	return CUDA_SUCCESS;
}

CUresult cuDeviceGet(CUdevice *device, int ordinal)
{
	assert(ordinal >= 0 && ordinal < GPUS);
	*device = FIRST_DEVICE + ordinal;
	return CUDA_SUCCESS;
}

CUresult cuDeviceGetName(char *name, int size, CUdevice device)
{
	assert(device >= FIRST_DEVICE);
	snprintf(name, size, "Emulated GPU");
	return CUDA_SUCCESS;
}

CUresult cuDeviceGetPCIBusId(char *id, int size, CUdevice device)
{
	snprintf(id, size, "0000:A%d:00.0", device - FIRST_DEVICE);
	return CUDA_SUCCESS;
}

CUresult cuDevicePrimaryCtxRetain(CUcontext *context, CUdevice device)
{
	assert(device >= FIRST_DEVICE);
	*context = &primary[device - FIRST_DEVICE];
	return CUDA_SUCCESS;
}

CUresult cuMemAlloc(CUdeviceptr *address, size_t bytes)
{
	assert(depth);
	if (is_prohibited())
		return invalidate_capture();
	if (is_full || current->allocated + bytes > GPU_BYTES / 2)
		return CUDA_ERROR_OUT_OF_MEMORY;
	*address = gpu_address + (current - primary + 1) * GPU_BYTES - (current->allocated += bytes);
	return CUDA_SUCCESS;
}

CUresult cuCtxPushCurrent(CUcontext context)
{
	assert(!depth && context >= primary && context < primary + GPUS);
	current = context;
	depth++;
	pushed_contexts++;
	return CUDA_SUCCESS;
}

CUresult cuCtxPopCurrent(CUcontext *context)
{
	assert(depth);
	depth--;
	pushed_contexts--;
	*context = current;
	return CUDA_SUCCESS;
}

CUresult cuStreamCreate(CUstream *stream, unsigned flags)
{
	assert(depth && flags == CU_STREAM_NON_BLOCKING);
	if (is_prohibited())
		return invalidate_capture();
	*stream = calloc(1, sizeof **stream);
	created_streams++;
	return CUDA_SUCCESS;
}

CUresult cuStreamDestroy(CUstream stream)
{
	free(stream);
	return CUDA_SUCCESS;
}

/* The null handle and CU_STREAM_LEGACY name the default stream, which PyTorch uses. */
static CUstream resolve(CUstream stream)
{
	return (uintptr_t)stream <= 1 ? &default_stream : stream;
}

/* Queues a copy. Tests call this in place of a kernel. */
void launch(CUdeviceptr to, CUdeviceptr from, size_t bytes, CUstream stream)
{
	for (stream = resolve(stream); stream->next;)
		stream = stream->next;
	stream->next = malloc(sizeof *stream);
	*stream->next = (struct CUstream_st){to, from, bytes, NULL};
	queued_copies++;
}

/* Runs a stream's work. Tests call this to let the GPU catch up. */
void drain(CUstream stream)
{
	stream = resolve(stream);
	for (CUstream work; (work = stream->next); free(work)) {
		memcpy((void *)translate(work->to), (void *)translate(work->from), work->bytes);
		stream->next = work->next;
		queued_copies--;
	}
}

/* Returns the entry that overlaps a range, or NULL. The caller holds pin_lock. */
static struct pinned *find_pinned(CUdeviceptr start, size_t bytes)
{
	for (long i = 0; i < MAX_PINNED; i++)
		if (pinned[i].bytes && start < pinned[i].start + pinned[i].bytes && pinned[i].start < start + bytes)
			return &pinned[i];
	return NULL;
}

static int is_pageable(CUdeviceptr start, size_t bytes)
{
	pthread_mutex_lock(&pin_lock);
	struct pinned *entry = find_pinned(start, bytes);
	int inside = entry && entry->start <= start && start + bytes <= entry->start + entry->bytes;
	pthread_mutex_unlock(&pin_lock);
	return !inside && !on_gpu(start);
}

static void pin(void *address, size_t bytes)
{
	pthread_mutex_lock(&pin_lock);
	assert(!find_pinned((uintptr_t)address, bytes)); /* such as memory that was freed while pinned */
	struct pinned *entry = pinned;
	for (; entry->bytes; entry++)
		assert(entry + 1 < pinned + MAX_PINNED);
	*entry = (struct pinned){(uintptr_t)address, bytes};
	pins++;
	pinned_bytes += bytes;
	pthread_mutex_unlock(&pin_lock);
}

CUresult cuMemHostRegister(void *address, size_t bytes, unsigned flags)
{
	assert(depth && flags == CU_MEMHOSTREGISTER_PORTABLE);
	if (is_prohibited())
		return invalidate_capture();
	if (cannot_pin)
		return CUDA_ERROR_OUT_OF_MEMORY;
	pin(address, bytes);
	return CUDA_SUCCESS;
}

CUresult cuMemHostUnregister(void *address)
{
	assert(depth);
	if (is_prohibited())
		return invalidate_capture();
	pthread_mutex_lock(&pin_lock);
	struct pinned *entry = find_pinned((uintptr_t)address, 1);
	assert(entry && entry->start == (uintptr_t)address);
	pinned_bytes -= entry->bytes;
	entry->bytes = 0;
	pthread_mutex_unlock(&pin_lock);
	return CUDA_SUCCESS;
}

CUresult cuMemcpyAsync(CUdeviceptr to, CUdeviceptr from, size_t bytes, CUstream stream)
{
	assert(depth && current == &primary[ordinal_of(on_gpu(to) ? to : from)]);
	if (is_prohibited() || touches_capture(stream))
		return invalidate_capture();
	if (buffer_id(to) != buffer_id(to + bytes - 1) || buffer_id(from) != buffer_id(from + bytes - 1))
		return CUDA_ERROR_INVALID_VALUE;
	launch(to, from, bytes, stream);
	pageable_copies += is_pageable(to, bytes) || is_pageable(from, bytes);
	copies++;
	copied_bytes += bytes;
	return copies_fail ? CUDA_ERROR_UNKNOWN : CUDA_SUCCESS;
}

CUresult cuStreamSynchronize(CUstream stream)
{
	assert(depth);
	if (is_prohibited() || touches_capture(stream))
		return invalidate_capture();
	synchronizations++;
	waits[current - primary]++;
	drain(stream);
	return CUDA_SUCCESS;
}

CUresult cuCtxSynchronize(void)
{
	if (captured) /* in any mode */
		return invalidate_capture();
	drain(&user_stream);
	return cuStreamSynchronize(&default_stream);
}

CUresult cuMemHostAlloc(void **address, size_t bytes, unsigned flags)
{
	assert(depth && flags == CU_MEMHOSTALLOC_PORTABLE);
	if (is_prohibited())
		return invalidate_capture();
	*address = aligned_alloc(getpagesize(), bytes);
	pin(*address, bytes);
	return CUDA_SUCCESS;
}

CUresult cuFlushGPUDirectRDMAWrites(CUflushGPUDirectRDMAWritesTarget target,
				    CUflushGPUDirectRDMAWritesScope scope)
{
	assert(depth && target == CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TARGET_CURRENT_CTX);
	assert(scope == CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TO_OWNER);
	if (is_prohibited())
		return invalidate_capture();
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
	if (is_prohibited())
		return invalidate_capture();
	if (!has_dmabuf || forbids_rdma)
		return CUDA_ERROR_NOT_SUPPORTED;
	struct range range = {address, bytes};
	int fd = *(int *)handle = memfd_create("dmabuf", MFD_CLOEXEC);
	return pwrite(fd, &range, sizeof range, 0) < 0 ? CUDA_ERROR_UNKNOWN : CUDA_SUCCESS;
}

struct registration {
	struct ib_uverbs_cmd_hdr header;
	struct ib_uverbs_reg_mr body;
};

/* Notes which adapter a descriptor belongs to. */
int open(const char *path, int flags, mode_t mode)
{
	int (*next)(const char *, int, ...) = dlsym(RTLD_NEXT, "open");
	int fd = next(path, flags, mode);
	if (fd >= 0 && fd < MAX_FILES)
		sscanf(path, "/dev/infiniband/uverbs%d", &adapter_of[fd]);
	return fd;
}
int open64(const char *, int, mode_t) __attribute__((alias("open")));

struct deregistration {
	struct ib_uverbs_cmd_hdr header;
	struct ib_uverbs_dereg_mr body;
};

static ssize_t real_write(int fd, const void *data, size_t bytes)
{
	ssize_t (*next)(int, const void *, size_t) = dlsym(RTLD_NEXT, "write");
	return next(fd, data, bytes);
}

/* Registers the memory that the adapter reaches at a GPU address. */
static ssize_t map_to_adapter(int fd, struct registration *command, int peermem)
{
	struct ib_uverbs_reg_mr *region = &command->body;
	long fault = path_faults[ordinal_of(region->start)][adapter_of[fd]];
	uint64_t stray = region->start - gpu_address + stray_contents;
	region->start = translate(region->start);
	if (fault == MISDIRECTED_WRITES) /* reads find the right bytes */
		memcpy((void *)stray, (void *)region->start, region->length);
	if (fault == MISDIRECTED || fault == MISDIRECTED_WRITES || (fault == MISDIRECTED_PEERMEM && peermem))
		region->start = stray;
	int writable = region->access_flags & IB_UVERBS_ACCESS_REMOTE_WRITE;
	if (region->length >= LONG_BYTES && fault == (writable ? LONG_WRITES : LONG_READS))
		region->start = stray;
	if (fault == REFUSED || fault == REFUSED_WRITES)
		region->access_flags &= ~IB_UVERBS_ACCESS_REMOTE_WRITE;
	if (fault == REFUSED)
		region->access_flags &= ~IB_UVERBS_ACCESS_REMOTE_READ;
	return real_write(fd, command, sizeof *command);
}

/* Registers GPU memory if it fits in BAR1 beside the GPU's other regions. */
static ssize_t register_gpu(int fd, struct registration *command, int peermem)
{
	struct region wanted = {fd, ordinal_of(command->body.start), 0, command->body.length}, *entry = NULL;
	size_t total = wanted.bytes;
	ssize_t result = -1;
	pthread_mutex_lock(&bar_lock);
	for (struct region *region = open_regions; region < open_regions + MAX_REGIONS; region++) {
		total += region->gpu == wanted.gpu ? region->bytes : 0;
		entry = region->bytes ? entry : region;
	}
	assert(entry);
	if (bar_bytes && total > (size_t)bar_bytes) {
		errno = peermem ? EFAULT : ENOMEM;
	} else if ((result = map_to_adapter(fd, command, peermem)) >= 0) {
		wanted.handle = ((struct ib_uverbs_reg_mr_resp *)command->body.response)->mr_handle;
		*entry = wanted;
		uint64_t *range = io_ranges[registrations++ % MAX_REGIONS];
		range[0] = command->body.hca_va;
		range[1] = range[0] + wanted.bytes;
	}
	pthread_mutex_unlock(&bar_lock);
	return result;
}

static ssize_t deregister(int fd, const struct deregistration *command)
{
	ssize_t result = real_write(fd, command, sizeof *command);
	if (result < 0)
		return result;
	pthread_mutex_lock(&bar_lock);
	for (struct region *region = open_regions; region < open_regions + MAX_REGIONS; region++)
		if (region->fd == fd && region->handle == command->body.mr_handle)
			region->bytes = 0;
	pthread_mutex_unlock(&bar_lock);
	return result;
}

/* peermem: an ordinary registration accepts a GPU address. */
ssize_t write(int fd, const void *data, size_t bytes)
{
	struct registration command = {0};
	if (bytes == sizeof command || bytes == sizeof(struct deregistration))
		memcpy(&command, data, bytes);
	if (command.header.command == IB_USER_VERBS_CMD_DEREG_MR && bytes == sizeof(struct deregistration))
		return deregister(fd, data);
	if (command.header.command != IB_USER_VERBS_CMD_REG_MR || bytes != sizeof command)
		return real_write(fd, data, bytes);
	if (!on_gpu(command.body.start)) {
		host_regions++;
		return real_write(fd, data, bytes);
	}
	if (!has_peermem || forbids_rdma) {
		errno = EFAULT;
		return -1;
	}
	peermem_regions++;
	return register_gpu(fd, &command, 1);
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
	int (*next)(int, unsigned long, ...) = dlsym(RTLD_NEXT, "ioctl");
	if (request != RDMA_VERBS_IOCTL || call->object_id != UVERBS_OBJECT_MR ||
	    call->method_id != UVERBS_METHOD_REG_DMABUF_MR)
		return next(fd, request, call);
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
	if (register_gpu(fd, &command, 0) < 0)
		return -1;
	ATTRIBUTE(HANDLE) = response.mr_handle;
	*(uint32_t *)ATTRIBUTE(RESP_LKEY) = response.lkey;
	*(uint32_t *)ATTRIBUTE(RESP_RKEY) = response.rkey;
	dmabuf_regions++;
	return 0;
}
