/* An emulated mlx5 adapter, preloaded below the genuine libibverbs and libmlx5. See internal/verbs/double/README.md.
 *
 * The kernel's part:   libc.c (intercepted calls), command.c, ioctl.c, query.c, qp.c, cm.c, event.c, config.c, sysfs.c
 * The hardware's part: engine.c (the thread), requester.c, responder.c, route.c, cq.c, dma.c, late.c, link.c
 * For both:            fabric.c (shared memory), clock.c, fault.c, report.c
 *
 * Each process owns one entry of a shared file, which its peers read. Only link.c shares a lock between processes.
 * Inside a process, every command and every step of the engine runs under device_lock(). */
#ifndef DEVICE_H
#define DEVICE_H

#include <errno.h>
#include <fcntl.h>
#include <infiniband/mlx5dv.h>
#include <limits.h>
#include <net/if.h>
#include <netinet/in.h>
#include <rdma/ib_user_verbs.h>
#include <rdma/mlx5-abi.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/queue.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))
#define POINTER(address) ((void *)(uintptr_t)(address))
#define LENGTH(array) (sizeof(array) / sizeof *(array))
#define MILLISECOND UINT64_C(1000000)

enum {
	MAX_PROCESSES = 128,
	MAX_OBJECTS = 1 << 14, /* per process */
	SERIAL_BITS = 17,      /* an object ID has 24 bits: the process index, then a serial number */
	MASK_24 = 0xffffff,    /* queue numbers, PSNs and CQ counters have 24 bits */
	MAX_PORTS = 32,        /* per process, over all devices */
	MAX_GIDS = 16,
	LINK_LOCAL_GIDS = 2, /* at the start of a RoCE port's table */
	MAX_PKEYS = 8,
	MAX_READS = 16,
	MAX_CQE = (1 << 22) - 1,
	MAX_QUEUE_DEPTH = 1 << 15,
	MAX_SEGMENTS = 64, /* per WQE, 16 bytes each */
	VECTORS = 8,
	CHUNK_BYTES = 256 << 10, /* the most that one turn copies; between turns, other queues run and a request can be stopped */
	CM_DEVICE = -1, /* the device number of a context that is an open rdma_cm file */
};

/* Outcomes of an attempt to execute a request, besides the final ones of enum ibv_wc_status. */
enum { IN_PROGRESS = -1, WAITING = -2 };

struct port {
	char device_name[32];
	int device; /* the N of uverbsN */
	int number; /* from 1 */
	int numa_node;
	bool no_dc, infiniband, grh_required;
	bool down, blackhole;
	bool firmware;             /* its QPs retry for as long as a ConnectX does */
	uint16_t fabric;           /* it reaches only ports with the same number */
	const char *rate;          /* as sysfs shows it */
	uint8_t mtu, width, speed; /* encoded as in struct ibv_port_attr */
	uint16_t lid;
	uint32_t limit_mbps, delay_ns, link; /* see link.c; link 0 has no limit */
	int gid_count, pkey_count;
	int gid_shift; /* empty entries between the link-local GIDs and the addresses; gid_count includes them */
	union ibv_gid gids[MAX_GIDS];
	char netdevs[MAX_GIDS][IF_NAMESIZE];
	uint16_t pkeys[MAX_PKEYS];
};

/* One end of a request, as the reports show it. */
struct endpoint {
	const struct port *port; /* NULL: nobody answered */
	union ibv_gid gid;
	uint32_t qp;
	uint16_t pkey;
	uint8_t traffic_class, sl, vector, reads;
	bool grh;
};

struct scatter_list {
	struct iovec entries[MAX_SEGMENTS];
	int count;
	size_t bytes;
};

/* The faults injected into one request. */
struct request_faults {
	uint64_t delay_ms, linger_ms;
	bool drop, lose, late;
	bool stale_key, check_empty, any_mtu, unordered, masked;
	int status, masked_status;
};

enum operation { OP_READ, OP_WRITE, OP_SEND };

/* The WQE at the head of a send queue, decoded, and its progress. */
struct request {
	union {
		struct mlx5_wqe_ctrl_seg control;
		struct mlx5_wqe_data_seg segments[MAX_SEGMENTS];
	} wqe;
	unsigned first_data_segment, segment_count;
	uint8_t opcode;
	enum operation operation;
	bool dc, fetched, started, malformed, consumes_receive, loopback;
	bool relaxed; /* the responder's region has relaxed ordering */
	struct ib_uverbs_qp_dest path;
	uint32_t target, rkey;
	uint64_t dc_key, remote_address;
	struct request_faults faults;
	uint64_t not_before_ns, retrying_since_ns, rnr_delay_ns;
	uint64_t moved, copy_ns, cpu_ns;
	pid_t responder_pid;
	struct endpoint responder;
};

/* What a requester tells the responder's engine, which alone writes its CQEs and changes its state. */
struct inbox {
	_Atomic uint8_t error_event; /* an enum ibv_event_type, once the QP has refused a request */
	struct arrival {
		uint32_t bytes;
		__be32 immediate;
		uint8_t opcode, status;
		_Atomic uint8_t valid;
	} arrivals[]; /* one per receive WQE */
};

enum transport { RC = 1, DCI = 2, DCT = 4 };

struct qp {
	enum transport transport;
	_Atomic uint8_t state;
	uint8_t port; /* index into the owner's ports */
	uint8_t pkey_index, mtu, timeout, retries, rnr_retries, rnr_timer, reads, responder_reads, vector;
	uint16_t sq_head, rq_head; /* what the device has consumed */
	uint16_t peer_rq_head;
	uint32_t sq_size, rq_size, rq_shift, user_index, access, peer, send_psn, receive_psn;
	uint64_t sq, rq, doorbell, dc_key;
	struct ib_uverbs_qp_dest path;
	struct request *request;
	struct inbox *inbox;
	struct flow *flow; /* NULL unless WQEs are crossing limited ports */
	uint16_t sq_ahead; /* the first WQE that is not in the flow */
};

struct cq {
	uint64_t buffer, doorbell;
	uint32_t size, stride, vector, produced, armed_at, events;
	bool armed, overrun;
};

struct mr {
	uint64_t start, length, iova;
	uint32_t access;
};

/* An rdma_cm identifier, and the address that it is bound to. */
struct cm_id {
	const struct port *port; /* NULL: not bound */
	int gid_index;
	struct sockaddr_in6 address; /* or a sockaddr_in */
};

/* A socket pair that stands for one of the kernel's event files. */
struct event_file {
	int user_fd, device_fd;
};

/* An object uses only objects of later kinds, so this is also the order of teardown. */
enum kind { CM_ID, QP, AH, SRQ, MR, CQ, CHANNEL, PD, CONTEXT, KINDS };
enum { USES_PD, USES_SEND_CQ, USES_RECEIVE_CQ, USES_SRQ, USES_CHANNEL, MAX_USES };

/* A verbs object. Its pointers are addresses in the owner's process. */
struct object {
	_Atomic uint32_t id; /* handle and queue number; 0 is a free entry */
	enum kind kind;
	LIST_ENTRY(object) link;
	struct object *context;
	uint32_t uses[MAX_USES]; /* IDs of objects that must outlive this one */
	uint32_t users, async_events;
	uint64_t user_handle;
	union {
		struct qp qp;
		struct cq cq;
		struct mr mr;
		struct cm_id cm_id;
		struct { /* CONTEXT and CHANNEL */
			struct event_file events;
			int fd, device;
			bool failed;
		} file;
	};
};

struct process {
	pid_t pid, engine_tid;
	_Atomic uint32_t wakeups; /* the futex on which the engine sleeps */
	struct {                  /* see dma.c */
		_Atomic uint64_t window;
		_Atomic bool cancelled;
		volatile struct iovec remote;
	} dma;
	_Atomic bool has_late_writes; /* see late.c; it stays set */
	uint64_t serial;
	struct port ports[MAX_PORTS]; /* the configured ports with faults applied */
	struct object objects[MAX_OBJECTS];
};

/* A uverbs command. In request and response, the mlx5 part follows the generic part. */
struct command {
	struct object *context;
	const void *in;
	void *out;
	size_t out_size; /* extended commands: size of the generic part of the response */
};

static inline uint64_t clock_ns(clockid_t clock)
{
	struct timespec now;
	clock_gettime(clock, &now);
	return now.tv_sec * 1000 * MILLISECOND + now.tv_nsec;
}

static inline uint32_t read_doorbell(uint64_t record, int word)
{
	_Atomic __be32 *words = POINTER(record);
	return be32toh(words[word]);
}

/* config.c */
extern struct port configured_ports[MAX_PORTS];
extern int port_count, device_count;
void parse_ports(const char *description);
uint8_t mtu_code(uint64_t bytes);
int port_index(int device, int number);

/* sysfs.c */
extern const char *sysfs_root;
void sysfs_create(void);
void sysfs_update(const struct port *port);

/* fabric.c */
LIST_HEAD(object_list, object);
extern struct object_list live_objects[KINDS];
#define FOR_EACH(o, kind) for (struct object *o = LIST_FIRST(&live_objects[kind]); o; o = LIST_NEXT(o, link))
extern struct process *processes, *self;
extern int fabric_dir;
void *fabric_map(const char *name, size_t bytes);
void fabric_attach(void);
void fabric_detach(void);
int process_count(void);
bool process_alive(const struct process *process);
struct process *owner_of(uint32_t id);
bool object_snapshot(enum kind kind, uint32_t id, struct object *out);
struct object *object_at(uint32_t id);
struct object *object_find(const struct object *context, enum kind kind, uint32_t id);
struct object *object_create(struct object *context, enum kind kind);
void object_use(struct object *user, int role, uint32_t id);
void object_destroy(struct object *object);

/* libc.c */
struct object *object_of_fd(int fd);
void bind_fd(int fd, struct object *object);

/* command.c */
int context_open(int fd, int device);
void file_close(struct object *file);
int run_command(struct object *context, const void *message, size_t size);

/* ioctl.c */
int run_ioctl(struct object *context, unsigned long request, void *argument);

/* cm.c */
int run_cm_command(struct object *file, const void *message, size_t size);

/* query.c */
int get_context(const struct command *command);
int query_device(const struct command *command);
int query_device_ex(const struct command *command);
int query_port(const struct command *command);

/* qp.c */
int create_qp(const struct command *command);
int modify_qp(const struct command *command);
int modify_qp_ex(const struct command *command);
int query_qp(const struct command *command);
int destroy_qp(const struct command *command);
void qp_fail(struct object *qp);

/* cq.c */
struct completion {
	uint8_t cqe_opcode, wqe_opcode, status;
	uint16_t wqe_counter;
	uint32_t bytes;
	__be32 immediate;
};
int create_cq(const struct command *command);
int destroy_cq(const struct command *command);
void cq_complete(struct object *qp, int role, struct completion completion);
void cq_notify(struct object *cq);

/* event.c */
int event_file_open(struct event_file *file);
bool event_send(const struct event_file *file, const void *event, size_t size);
uint32_t event_withdraw(const struct event_file *file, uint64_t user_handle);
void raise_event(struct object *object, enum ibv_event_type type);
void raise_port_event(const struct port *port, enum ibv_event_type type);
uint32_t settle_async_events(struct object *object);

/* engine.c */
void device_lock(void);
void device_unlock(void);
void device_unlock_in_child(void);
void engine_start(void);
void engine_wake(struct process *process);

/* requester.c */
bool send_queue_step(struct object *qp);

/* responder.c */
int respond(struct object *requester, const struct scatter_list *local);
bool receive_queue_step(struct object *qp);

/* route.c */
int gid_version(const struct port *port, int index);
bool path_valid(const struct port *port, const struct ib_uverbs_qp_dest *path);
bool path_leads_to(const struct ib_uverbs_qp_dest *path, const struct port *port);
int resolve_neighbour(const struct port *port, const struct ib_uverbs_qp_dest *path);
const struct port *port_of(const struct object *qp);
bool reaches(const struct object *requester, const struct object *responder);

/* dma.c */
enum direction { FROM_PEER, TO_PEER };
uint32_t memory_key(uint32_t id);
void scatter_add(struct scatter_list *list, void *address, size_t bytes);
bool scatter_add_region(struct scatter_list *list, const struct object *qp, struct ibv_sge range, uint32_t access);
bool scatter_add_revoked(struct scatter_list *list, const struct object *qp, struct ibv_sge range, uint32_t access);
bool scatter_add_segment(struct scatter_list *list, const struct object *qp, const struct mlx5_wqe_data_seg *segment, uint32_t access);
struct iovec scatter_at(const struct scatter_list *list, size_t offset);
void dma_begin(const struct process *peer);
int dma_copy(enum direction direction, void *local, void *remote, size_t bytes);
void dma_end(void);
void dma_fence(void);

/* late.c */
void late_hold(uint32_t qp, const struct request *request, void *local, void *remote, size_t bytes);
int late_land(uint32_t qp, const struct process *peer, uint32_t target);
void late_land_after_failure(uint32_t qp);
void late_land_in_region(uint32_t region);

/* link.c */
void links_attach(void);
bool links_limited(void);
bool flow_full(const struct qp *qp);
void flow_add(struct qp *qp, const struct port *requester, const struct port *responder, bool reads, uint64_t bytes);
bool flow_arrived(const struct qp *qp);
void flow_remove_first(struct qp *qp);
void flow_close(struct qp *qp);

/* clock.c */
EXPORT void fabric_clock_attach(void);
uint64_t fabric_now_ns(void);
uint32_t clock_steps(void);
bool clock_await_step(uint32_t steps);

/* fault.c */
void faults_refresh(void);
void faults_reset(void);
bool fault_active(const char *kind, const struct port *port, uint64_t *value);
bool fault_take(const char *kind, const struct port *port, uint64_t *value);
struct request_faults faults_for_request(const struct port *port, const struct request *request);

/* report.c */
extern const char *const operation_names[];
_Noreturn void die(const char *format, ...) __attribute__((format(printf, 1, 2)));
void reports_open(void);
struct endpoint endpoint_of(const struct object *qp, const struct ib_uverbs_qp_dest *path);
void report_access(const struct object *qp, int status);
void report_connect(const struct object *qp);
void report_violation(const char *format, ...) __attribute__((format(printf, 1, 2)));

#endif
