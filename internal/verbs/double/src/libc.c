/* The C library calls that the device intercepts. A device node is really /dev/null: fstat finds a character device. */
#include "device.h"
#include <dlfcn.h>
#include <linux/netlink.h>
#include <pthread.h>
#include <stdarg.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>

#define NODE_PREFIX "/dev/infiniband/uverbs"
#define CM_NODE "/dev/infiniband/rdma_cm"

static struct object *_Atomic files[1 << 20]; /* contexts and completion channels, by descriptor */
static size_t files_end;                      /* above the highest descriptor ever bound */

/* A forked child has no engine thread and does not own its parent's registry entry. It starts over, and joins the fabric
 * when it first opens a device. */
static void reset_after_fork(void)
{
	for (size_t fd = 0; fd < files_end; fd++)
		files[fd] = NULL;
	if (self)
		fabric_detach();
	faults_reset();
	device_unlock_in_child();
}

__attribute__((constructor)) static void configure(void)
{
	const char *description = getenv("RDMA_DOUBLE_DEVICES");
	if (!description)
		return;
	parse_ports(description);
	sysfs_create();
	pthread_atfork(device_lock, device_unlock, reset_after_fork);
}

/* vfork runs no fork handlers. Its child sees the table, but does not own the objects. */
struct object *object_of_fd(int fd)
{
	struct object *object = (size_t)fd < LENGTH(files) ? files[fd] : NULL;
	return object && self->pid == getpid() ? object : NULL;
}

void bind_fd(int fd, struct object *object)
{
	if ((size_t)fd >= LENGTH(files))
		die("file descriptor %d is too large", fd);
	if (object)
		object->file.fd = fd;
	files[fd] = object;
	files_end = MAX(files_end, (size_t)fd + 1);
}

static int fail_with(int error)
{
	errno = error;
	return -1;
}

static bool has_prefix(const char *text, const char *prefix)
{
	return !strncmp(text, prefix, strlen(prefix));
}

static bool is_node(const char *path)
{
	return has_prefix(path, NODE_PREFIX) || !strcmp(path, CM_NODE);
}

/* Returns the file that stands for path. The result is valid until the thread's next call. */
static const char *redirect(const char *path)
{
	/* cuFile looks for NVIDIA's kernel modules, and spins forever if the kernel has no module list. */
	if (is_node(path) || !strcmp(path, "/proc/modules"))
		return "/dev/null";
	/* Some clients read the port's LID from sysfs themselves, and ignore SYSFS_PATH. */
	static __thread char moved[PATH_MAX];
	if (has_prefix(path, "/sys/class/infiniband") && sysfs_root &&
	    snprintf(moved, sizeof moved, "%s%s", sysfs_root, path + strlen("/sys")) < (int)sizeof moved)
		return moved;
	return path;
}

EXPORT int open(const char *path, int flags, ...)
{
	va_list arguments;
	va_start(arguments, flags);
	mode_t mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(arguments, mode_t) : 0;
	va_end(arguments);
	int fd = openat(AT_FDCWD, redirect(path), flags, mode);
	if (fd < 0 || !is_node(path))
		return fd;

	device_lock();
	int error = context_open(fd, strcmp(path, CM_NODE) ? atoi(path + strlen(NODE_PREFIX)) : CM_DEVICE);
	device_unlock();
	if (!error)
		return fd;
	close(fd);
	return fail_with(error);
}
EXPORT int open64(const char *, int, ...) __attribute__((alias("open")));

/* The C library's fopen does not call the open above. */
EXPORT FILE *fopen(const char *path, const char *mode)
{
	FILE *(*next)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen64");
	return next(redirect(path), mode);
}
EXPORT FILE *fopen64(const char *, const char *) __attribute__((alias("fopen")));

EXPORT int stat(const char *path, struct stat *out)
{
	return fstatat(AT_FDCWD, redirect(path), out, 0);
}

EXPORT int stat64(const char *path, struct stat64 *out)
{
	return fstatat64(AT_FDCWD, redirect(path), out, 0);
}

/* Libraries built against glibc before 2.33 call this instead of stat. */
EXPORT int __xstat(int version, const char *path, struct stat *out)
{
	(void)version;
	return stat(path, out);
}
EXPORT int __xstat64(int, const char *, struct stat *) __attribute__((alias("__xstat")));

/* Without RDMA netlink, libibverbs reads SYSFS_PATH and sees none of the host's adapters. */
EXPORT int socket(int domain, int type, int protocol)
{
	if (domain == AF_NETLINK && protocol == NETLINK_RDMA)
		return fail_with(EPROTONOSUPPORT);
	return syscall(SYS_socket, domain, type, protocol);
}

/* The adapter's register pages become plain memory. The engine polls the doorbell records instead. */
EXPORT void *mmap(void *address, size_t bytes, int protection, int flags, int fd, off_t offset)
{
	if (!(flags & MAP_ANONYMOUS) && object_of_fd(fd)) {
		flags = MAP_PRIVATE | MAP_ANONYMOUS;
		fd = -1;
		offset = 0;
	}
	return (void *)syscall(SYS_mmap, address, bytes, protection, flags, fd, offset);
}
EXPORT void *mmap64(void *, size_t, int, int, int, off64_t) __attribute__((alias("mmap")));

EXPORT ssize_t write(int fd, const void *buffer, size_t bytes)
{
	struct object *context = object_of_fd(fd);
	if (!context || context->kind != CONTEXT)
		return syscall(SYS_write, fd, buffer, bytes);
	int saved_errno = errno;
	device_lock();
	int error = (context->file.device == CM_DEVICE ? run_cm_command : run_command)(context, buffer, bytes);
	device_unlock();
	errno = saved_errno;
	return error ? fail_with(error) : (ssize_t)bytes;
}

EXPORT int ioctl(int fd, unsigned long request, ...)
{
	va_list arguments;
	va_start(arguments, request);
	void *argument = va_arg(arguments, void *);
	va_end(arguments);
	struct object *context = object_of_fd(fd);
	if (!context || context->kind != CONTEXT || context->file.device == CM_DEVICE)
		return syscall(SYS_ioctl, fd, request, argument);
	int saved_errno = errno;
	device_lock();
	int error = run_ioctl(context, request, argument);
	device_unlock();
	errno = saved_errno;
	return error ? fail_with(error) : 0;
}

EXPORT int close(int fd)
{
	struct object *file = object_of_fd(fd);
	if (file) {
		device_lock();
		file_close(file);
		device_unlock();
	}
	return syscall(SYS_close, fd);
}
