/* WRITEs that have completed, but are not in the responder's memory yet: the fault `late`.
 *
 * An adapter acknowledges a WRITE before its bytes have crossed PCIe. InfiniBand promises only that a later request of the
 * same queue pair sees them. So a held WRITE lands when its QP executes a READ at the same target, or completes a receive there.
 * A request of another QP or to another target does not order it. It also lands when its QP fails or its region is
 * deregistered, which take far longer than any WRITE is under way.
 *
 * Held bytes must outlive the requester and be within the responder's reach. So they are appended to a file of the fabric,
 * late/QP.TARGET.REGION. The requester lands them while the region exists, and the responder when it destroys the region. */
#include "device.h"
#include <dirent.h>
#include <sys/stat.h>

#define LATE_NAME "%u.%u.%u"

/* In the file, each record is followed by its bytes. */
struct late_record {
	void *address;
	size_t bytes; /* at most CHUNK_BYTES */
};

struct late_file {
	uint32_t qp, target, region;
	const char *name;
};

void late_hold(uint32_t qp, const struct request *request, void *local, void *remote, size_t bytes)
{
	char path[64];
	snprintf(path, sizeof path, "late/" LATE_NAME, qp, request->target, request->rkey >> 8);
	mkdirat(fabric_dir, "late", 0777);
	owner_of(request->target)->has_late_writes = true;
	struct late_record record = {remote, bytes};
	const struct iovec parts[] = {{&record, sizeof record}, {local, bytes}};
	int fd = openat(fabric_dir, path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0666);
	if (fd < 0 || writev(fd, parts, LENGTH(parts)) != (ssize_t)(sizeof record + bytes))
		die("holding a late WRITE: %m");
	close(fd);
}

static DIR *late_open(void)
{
	DIR *dir = fdopendir(openat(fabric_dir, "late", O_DIRECTORY | O_CLOEXEC));
	if (!dir)
		die("listing the late WRITEs: %m");
	return dir;
}

static bool late_next(DIR *dir, struct late_file *file)
{
	for (const struct dirent *entry; (entry = readdir(dir));) {
		file->name = entry->d_name;
		if (sscanf(file->name, LATE_NAME, &file->qp, &file->target, &file->region) == 3)
			return true;
	}
	return false;
}

/* Copies a file's records to the process of the current dma_begin, oldest first, and removes it. Returns as dma_copy. */
static int land_file(DIR *dir, const char *name)
{
	static char data[CHUNK_BYTES];
	int fd = openat(dirfd(dir), name, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return IBV_WC_SUCCESS; /* the responder has landed it */
	int status = IBV_WC_SUCCESS;
	struct late_record record;
	while (!status && read(fd, &record, sizeof record) == sizeof record && read(fd, data, record.bytes) == (ssize_t)record.bytes)
		status = dma_copy(TO_PEER, data, record.address, record.bytes);
	close(fd);
	if (status != IN_PROGRESS)
		unlinkat(dirfd(dir), name, 0);
	return status;
}

/* Lands what a QP has written to one target of a peer, or with target 0 to any. The caller has called dma_begin. */
int late_land(uint32_t qp, const struct process *peer, uint32_t target)
{
	if (!peer->has_late_writes)
		return IBV_WC_SUCCESS;
	DIR *dir = late_open();
	int status = IBV_WC_SUCCESS;
	struct object region;
	for (struct late_file file; !status && late_next(dir, &file);)
		if (file.qp == qp && owner_of(file.target) == peer && (!target || file.target == target) && object_snapshot(MR, file.region, &region))
			status = land_file(dir, file.name);
	closedir(dir);
	return status;
}

void late_land_after_failure(uint32_t qp)
{
	for (const struct process *peer = processes; peer < processes + process_count(); peer++) {
		for (int status = IN_PROGRESS; status == IN_PROGRESS && peer->has_late_writes && process_alive(peer);) {
			dma_begin(peer);
			status = late_land(qp, peer, 0);
			dma_end();
		}
	}
}

/* Lands the WRITEs to a region of this process, which no requester can reach any more. */
void late_land_in_region(uint32_t region)
{
	if (!self->has_late_writes)
		return;
	DIR *dir = late_open();
	dma_begin(self); /* no process cancels its own copies */
	for (struct late_file file; late_next(dir, &file);)
		if (file.region == region)
			land_file(dir, file.name);
	dma_end();
	closedir(dir);
}
