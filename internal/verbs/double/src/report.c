/* The reports that tests read: files with one JSON value per line, which ../report.go decodes.
 * Each line is one append, so lines of different processes do not mix. */
#include "device.h"
#include <arpa/inet.h>
#include <inttypes.h>
#include <stdarg.h>

const char *const operation_names[] = {[OP_READ] = "read", [OP_WRITE] = "write", [OP_SEND] = "send"};

static int accesses, loopbacks, connects, violations;

void die(const char *format, ...)
{
	char message[PATH_MAX];
	va_list arguments;
	va_start(arguments, format);
	vsnprintf(message, sizeof message, format, arguments);
	va_end(arguments);
	fprintf(stderr, "emulated RDMA device: %s\n", message);
	_exit(2);
}

static int open_report(const char *name)
{
	int fd = openat(fabric_dir, name, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0666);
	if (fd < 0)
		die("opening the report %s: %m", name);
	return fd;
}

void reports_open(void)
{
	accesses = open_report("accesses");
	loopbacks = open_report("loopbacks");
	connects = open_report("connects");
	violations = open_report("violations");
}

__attribute__((format(printf, 2, 3))) static void append(int fd, const char *format, ...)
{
	char line[1024];
	va_list arguments;
	va_start(arguments, format);
	int length = vsnprintf(line, sizeof line, format, arguments);
	va_end(arguments);
	if (length >= (int)sizeof line || write(fd, line, length) != length)
		die("writing a report: %m");
}

struct endpoint endpoint_of(const struct object *qp, const struct ib_uverbs_qp_dest *path)
{
	const struct port *port = port_of(qp);
	struct endpoint endpoint = {
		.port = port,
		.qp = qp->id,
		.pkey = port->pkeys[qp->qp.pkey_index],
		.sl = path->sl,
		.grh = path->is_global,
		.vector = qp->qp.vector,
		.reads = qp->qp.reads,
	};
	if (path->is_global && path->sgid_index < MAX_GIDS) {
		endpoint.gid = port->gids[path->sgid_index];
		endpoint.traffic_class = path->traffic_class;
	}
	return endpoint;
}

struct json {
	char text[320];
};

static struct json endpoint_json(struct endpoint e)
{
	struct json json = {"{}"};
	if (!e.port)
		return json;
	char gid[INET6_ADDRSTRLEN];
	if (IN6_IS_ADDR_V4MAPPED(&e.gid))
		inet_ntop(AF_INET, e.gid.raw + 12, gid, sizeof gid);
	else
		inet_ntop(AF_INET6, e.gid.raw, gid, sizeof gid);
	snprintf(json.text, sizeof json.text,
		 "{\"Device\":\"%s\",\"Port\":%d,\"QP\":%u,\"GID\":\"%s\",\"LID\":%u,"
		 "\"TrafficClass\":%u,\"SL\":%u,\"PKey\":%u,\"GRH\":%s,\"Vector\":%u,\"Reads\":%u}",
		 e.port->device_name, e.port->number, e.qp, gid, e.port->lid,
		 e.traffic_class, e.sl, e.pkey, e.grh ? "true" : "false", e.vector, e.reads);
	return json;
}

static const char *transport_name(const struct object *qp)
{
	return qp->qp.transport == RC ? "rc" : "dc";
}

void report_access(const struct object *qp, int status)
{
	const struct request *r = qp->qp.request;
	append(r->loopback ? loopbacks : accesses,
	       "{\"Transport\":\"%s\",\"Op\":\"%s\",\"Bytes\":%" PRIu64 ",\"Status\":%d,\"By\":%d,\"Of\":%d,"
	       "\"Target\":%u,\"RKey\":%u,\"Addr\":%" PRIu64 ",\"Relaxed\":%s,\"Copy\":%" PRIu64 ",\"CPU\":%" PRIu64 ","
	       "\"Requester\":%s,\"Responder\":%s}\n",
	       transport_name(qp), operation_names[r->operation], r->moved, status, self->pid, r->responder_pid,
	       r->target, r->rkey, r->remote_address, r->relaxed ? "true" : "false", r->copy_ns, r->cpu_ns,
	       endpoint_json(endpoint_of(qp, &r->path)).text, endpoint_json(r->responder).text);
}

void report_connect(const struct object *qp)
{
	bool loopback = owner_of(qp->qp.peer) == self && path_leads_to(&qp->qp.path, port_of(qp));
	append(connects, "{\"Transport\":\"%s\",\"By\":%d,\"PeerQP\":%u,\"Loopback\":%s,\"Local\":%s}\n", transport_name(qp), self->pid,
	       qp->qp.peer, loopback ? "true" : "false", endpoint_json(endpoint_of(qp, &qp->qp.path)).text);
}

void report_violation(const char *format, ...)
{
	char message[256];
	va_list arguments;
	va_start(arguments, format);
	vsnprintf(message, sizeof message, format, arguments);
	va_end(arguments);
	append(violations, "\"process %d: %s\"\n", self->pid, message);
}
