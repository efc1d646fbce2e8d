/* The shared file `registry`: one entry per process, with its ports and verbs objects.
 * A process claims an entry with a POSIX lock on one byte, which the kernel releases when the process dies. */
#include "device.h"
#include <sys/mman.h>
#include <sys/prctl.h>

static struct {
	_Atomic uint32_t claims; /* entries are claimed in rotation, so a dead process's IDs stay invalid */
	struct process processes[MAX_PROCESSES];
} *registry;
static int registry_fd;

struct process *processes, *self;
struct object_list live_objects[KINDS];
int fabric_dir;

static struct flock claim_of(const struct process *process)
{
	return (struct flock){.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = process - processes, .l_len = 1};
}

static struct process *claim_entry(void)
{
	for (int attempt = 0; attempt < 2 * MAX_PROCESSES; attempt++) {
		/* Entry 0 stays unused, so that no ID is 0. */
		struct process *process = &processes[1 + registry->claims++ % (MAX_PROCESSES - 1)];
		struct flock claim = claim_of(process);
		if (fcntl(registry_fd, F_SETLK, &claim) == 0)
			return process;
	}
	die("more than %d processes share RDMA_DOUBLE_DIR", MAX_PROCESSES - 1);
}

/* Maps a file of the fabric. A new one is filled with zeros. */
void *fabric_map(const char *name, size_t bytes)
{
	char path[PATH_MAX];
	const char *dir = getenv("RDMA_DOUBLE_DIR");
	if (!dir)
		die("RDMA_DOUBLE_DIR is not set");
	snprintf(path, sizeof path, "%s/%s", dir, name);
	int fd = openat(AT_FDCWD, path, O_RDWR | O_CREAT | O_CLOEXEC, 0666);
	if (fd < 0 || ftruncate(fd, bytes))
		die("creating %s: %m", path);
	void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (memory == MAP_FAILED)
		die("mapping %s: %m", path);
	madvise(memory, bytes, MADV_RANDOM);
	close(fd);
	return memory;
}

void fabric_attach(void)
{
	const char *dir = getenv("RDMA_DOUBLE_DIR");
	fabric_dir = openat(AT_FDCWD, dir ? dir : "", O_DIRECTORY | O_CLOEXEC);
	if (fabric_dir < 0)
		die("opening RDMA_DOUBLE_DIR: %m");
	registry_fd = openat(fabric_dir, "registry", O_RDWR | O_CREAT | O_CLOEXEC, 0666);
	if (registry_fd < 0 || ftruncate(registry_fd, sizeof *registry))
		die("creating the registry: %m");
	registry = mmap(NULL, sizeof *registry, PROT_READ | PROT_WRITE, MAP_SHARED, registry_fd, 0);
	if (registry == MAP_FAILED)
		die("mapping the registry: %m");
	madvise(registry, sizeof *registry, MADV_RANDOM); /* the file is sparse: read-ahead would only waste memory */
	processes = registry->processes;

	self = claim_entry();
	for (uint64_t i = 0; i < MIN(self->serial, MAX_OBJECTS); i++)
		self->objects[i].id = 0;
	self->dma.window = 0;
	self->has_late_writes = false;
	fabric_clock_attach();
	links_attach();
	memcpy(self->ports, configured_ports, sizeof self->ports);
	self->pid = getpid();
	prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY, 0, 0, 0); /* with Yama, only ancestors could otherwise copy our memory */
}

/* Makes a forked child forget its parent's entry, which stays as it is. */
void fabric_detach(void)
{
	munmap(registry, sizeof *registry);
	close(registry_fd);
	close(fabric_dir);
	memset(live_objects, 0, sizeof live_objects);
	processes = self = NULL;
}

/* Returns how many entries may be in use, counting from 0. */
int process_count(void)
{
	return MIN(registry->claims + 1, MAX_PROCESSES);
}

bool process_alive(const struct process *process)
{
	if (process == self)
		return true;
	struct flock claim = claim_of(process);
	return fcntl(registry_fd, F_GETLK, &claim) == 0 && claim.l_type != F_UNLCK && claim.l_pid == process->pid;
}

struct process *owner_of(uint32_t id)
{
	return &processes[(id >> SERIAL_BITS) % MAX_PROCESSES];
}

/* Returns the table entry for an ID, whatever it holds now. */
struct object *object_at(uint32_t id)
{
	return &owner_of(id)->objects[id % MAX_OBJECTS];
}

/* Copies an object of any process. Its owner may destroy the original at any time. */
bool object_snapshot(enum kind kind, uint32_t id, struct object *out)
{
	const struct object *object = object_at(id);
	if (!id || object->id != id)
		return false;
	/* Read the state first: modify_qp stores it after the attributes that belong to it. */
	uint8_t state = kind == QP ? object->qp.state : 0;
	memcpy(out, object, sizeof *out);
	if (kind == QP)
		out->qp.state = state;
	atomic_thread_fence(memory_order_acquire);
	return object->id == id && out->kind == kind;
}

/* Resolves a handle that the library passed in a command. */
struct object *object_find(const struct object *context, enum kind kind, uint32_t id)
{
	struct object *object = object_at(id);
	return owner_of(id) == self && object->id == id && object->kind == kind && object->context == context ? object : NULL;
}

struct object *object_create(struct object *context, enum kind kind)
{
	for (int attempt = 0; attempt < MAX_OBJECTS; attempt++) {
		uint32_t id = (self - processes) << SERIAL_BITS | self->serial++ % (1 << SERIAL_BITS);
		struct object *object = object_at(id);
		if (object->id)
			continue;
		memset(object, 0, sizeof *object);
		object->kind = kind;
		object->context = context ? context : object;
		object->id = id;
		LIST_INSERT_HEAD(&live_objects[kind], object, link);
		return object;
	}
	die("this process has more than %d verbs objects", MAX_OBJECTS);
}

void object_use(struct object *user, int role, uint32_t id)
{
	user->uses[role] = id;
	object_at(id)->users++;
}

/* After this call no peer touches memory through the object. */
void object_destroy(struct object *object)
{
	uint32_t id = atomic_exchange(&object->id, 0);
	LIST_REMOVE(object, link);
	for (int role = 0; role < MAX_USES; role++)
		if (object->uses[role])
			object_at(object->uses[role])->users--;
	if (object->kind == QP || object->kind == MR)
		dma_fence();
	if (object->kind == MR)
		late_land_in_region(id);
	if (object->kind == QP) {
		flow_close(&object->qp);
		free(object->qp.request);
		free(object->qp.inbox);
	}
	if (object->kind == CONTEXT || object->kind == CHANNEL) {
		bind_fd(object->file.fd, NULL);
		close(object->file.events.device_fd);
	}
}
