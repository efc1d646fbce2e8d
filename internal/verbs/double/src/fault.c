/* Fault injection: lines "KIND OP VALUE COUNT [DEVICE[:PORT]]", which internal/verbs/double/README.md explains. They come from the file
 * that RDMA_DOUBLE_FAULTS names if it exists, otherwise from `faults`. Each process counts for itself. */
#include "device.h"
#include <signal.h>
#include <sys/stat.h>

static struct fault {
	char kind[16], operation[16], device[32];
	uint64_t value;
	int count; /* negative: unlimited */
	int port;  /* 0: all ports */
} faults[32];
static size_t fault_count;

static bool applies(const struct fault *fault, const char *kind, const struct port *port)
{
	if (!fault->count || strcmp(fault->kind, kind))
		return false;
	return (!fault->device[0] || !strcmp(fault->device, port->device_name)) && (!fault->port || fault->port == port->number);
}

static bool selects(const struct fault *fault, const struct request *request)
{
	if (request->loopback)
		return !strcmp(fault->operation, "loopback") || (request->dc && !strcmp(fault->operation, "dc-loopback"));
	return !strcmp(fault->operation, "any") || !strcmp(fault->operation, operation_names[request->operation]);
}

/* Finds the first matching fault and stores its value. Request and value may be NULL. */
static struct fault *find(const char *kind, const struct port *port, const struct request *request, uint64_t *value)
{
	for (struct fault *fault = faults; fault < faults + fault_count; fault++) {
		if (!applies(fault, kind, port) || (request && !selects(fault, request)))
			continue;
		if (value)
			*value = fault->value;
		return fault;
	}
	return NULL;
}

static bool count_down(struct fault *fault)
{
	if (fault && fault->count > 0)
		fault->count--;
	return fault != NULL;
}

/* For faults that are states: they last as long as their line. */
bool fault_active(const char *kind, const struct port *port, uint64_t *value)
{
	return find(kind, port, NULL, value) != NULL;
}

/* For faults that are events: each call uses up one of COUNT. */
bool fault_take(const char *kind, const struct port *port, uint64_t *value)
{
	return count_down(find(kind, port, NULL, value));
}

struct request_faults faults_for_request(const struct port *port, const struct request *request)
{
	struct request_faults out = {0};
	uint64_t status = IBV_WC_SUCCESS;
	/* The engine holds the device's lock, so after SIGCONT this request runs before any command can stop it. */
	if (count_down(find("freeze", port, request, NULL)))
		raise(SIGSTOP);
	count_down(find("delay", port, request, &out.delay_ms));
	count_down(find("linger", port, request, &out.linger_ms));
	count_down(find("error", port, request, &status));
	out.status = MIN(status, IBV_WC_GENERAL_ERR);
	if (request->wqe.control.fm_ce_se & MLX5_WQE_CTRL_CQ_UPDATE) /* others have no completion to lose */
		out.drop = count_down(find("drop", port, request, NULL));
	out.lose = count_down(find("lose", port, request, NULL));
	out.stale_key = count_down(find("stalekey", port, request, NULL));
	out.check_empty = count_down(find("checkempty", port, request, NULL));
	out.any_mtu = count_down(find("anymtu", port, request, NULL));
	out.unordered = count_down(find("unordered", port, request, NULL));
	out.masked = count_down(find("mask", port, request, &status));
	out.masked_status = MIN(status, IBV_WC_GENERAL_ERR);
	if (request->operation == OP_WRITE && (!request->consumes_receive || out.unordered))
		out.late = count_down(find("late", port, request, NULL));
	return out;
}

static void shift_gids(struct port *port, const struct port *configured, uint64_t shift)
{
	if (shift > (uint64_t)(MAX_GIDS - configured->gid_count))
		die("the fault gidshift moves an address of %s beyond its %d GIDs", port->device_name, MAX_GIDS);
	port->gid_shift = shift;
	port->gid_count = configured->gid_count + shift;
	for (int i = LINK_LOCAL_GIDS; i < MAX_GIDS; i++) {
		bool used = gid_version(port, i);
		port->gids[i] = used ? configured->gids[i - shift] : (union ibv_gid){0};
		strcpy(port->netdevs[i], used ? configured->netdevs[i - shift] : "");
	}
}

static uint8_t active_mtu(const struct port *configured)
{
	uint64_t bytes = 128u << configured->mtu;
	fault_active("mtu", configured, &bytes);
	if (!mtu_code(bytes))
		die("the fault mtu needs 256, 512, 1024, 2048 or 4096 as its value");
	return mtu_code(bytes);
}

/* Applies the faults to a port, then raises an event for each change. */
static void update_port(struct port *port, const struct port *configured, bool first_time)
{
	const struct port before = *port;
	uint64_t lid = configured->lid;
	uint64_t prefix = be64toh(configured->gids[0].global.subnet_prefix);
	if (port->infiniband) {
		fault_active("lid", port, &lid);
		fault_active("prefix", port, &prefix);
	} else {
		uint64_t shift = 0;
		fault_active("gidshift", port, &shift);
		shift_gids(port, configured, shift);
	}
	port->mtu = active_mtu(configured);
	port->lid = lid;
	port->gids[0].global.subnet_prefix = htobe64(prefix);
	port->down = configured->down || fault_active("down", port, NULL);
	port->blackhole = fault_active("blackhole", port, NULL);

	bool new_gids = memcmp(port->gids, before.gids, sizeof port->gids);
	bool changed = new_gids || port->down != before.down || port->lid != before.lid;
	if (first_time || changed) /* an earlier process may have left its state in sysfs */
		sysfs_update(port);
	if (port->down != before.down)
		raise_port_event(port, port->down ? IBV_EVENT_PORT_ERR : IBV_EVENT_PORT_ACTIVE);
	if (port->lid != before.lid)
		raise_port_event(port, IBV_EVENT_LID_CHANGE);
	if (new_gids)
		raise_port_event(port, IBV_EVENT_GID_CHANGE);
}

static bool known_kind(const char *kind)
{
	static const char *const kinds[] = {"delay", "linger", "error", "drop", "lose", "noroute", "fatal",     "nopin",
					    "gone",  "held",   "pause", "down", "lid",  "prefix",  "blackhole", "nounpin", "late",
					    "freeze", "samekey", "mtu", "gidshift", "stalekey", "checkempty", "anymtu", "unordered", "mask"};
	for (size_t i = 0; i < LENGTH(kinds); i++)
		if (!strcmp(kind, kinds[i]))
			return true;
	return false;
}

/* A mistyped fault ends the process. Ignoring it would let a test pass without its fault. */
static void parse_fault(const char *line)
{
	struct fault fault = {0};
	char value[32];
	int fields = sscanf(line, "%15s %15s %31s %d %31[^: \n]:%d", fault.kind, fault.operation, value, &fault.count, fault.device, &fault.port);
	if (fields == EOF)
		return;
	if (fields < 4 || !known_kind(fault.kind) || fault_count == LENGTH(faults))
		die("expected up to %zu faults of the form KIND OP VALUE COUNT [DEVICE[:PORT]], found: %s", LENGTH(faults), line);
	fault.value = strtoull(value, NULL, 0);
	faults[fault_count++] = fault;
}

static FILE *fault_file; /* kept open, so that a replacement cannot get the same inode number */
static bool faults_loaded;

/* Makes a forked child load the faults again and count for itself. It abandons the stream: closing it could move the file
 * offset, which the parent shares. */
void faults_reset(void)
{
	fault_file = NULL;
	faults_loaded = false;
}

/* Reloads the faults if their file has changed. */
void faults_refresh(void)
{
	static struct stat loaded;
	static const char *own_name;
	if (!faults_loaded)
		own_name = getenv("RDMA_DOUBLE_FAULTS");

	struct stat current = {0};
	const char *name = own_name;
	if (!name || fstatat(fabric_dir, name, &current, 0)) {
		name = "faults";
		fstatat(fabric_dir, name, &current, 0); /* no file means no faults */
	}
	if (faults_loaded && current.st_ino == loaded.st_ino && current.st_size == loaded.st_size &&
	    !memcmp(&current.st_mtim, &loaded.st_mtim, sizeof current.st_mtim))
		return;

	if (fault_file)
		fclose(fault_file);
	fault_file = fdopen(openat(fabric_dir, name, O_RDONLY | O_CLOEXEC), "r");
	if (!fault_file || fstat(fileno(fault_file), &loaded))
		loaded = (struct stat){0};
	fault_count = 0;
	for (char line[256]; fault_file && fgets(line, sizeof line, fault_file);)
		parse_fault(line);
	for (int i = 0; i < port_count; i++)
		update_port(&self->ports[i], &configured_ports[i], !faults_loaded);
	faults_loaded = true;
}
