/* with-counters PROGRAM [ARGUMENT...] runs a program for which every network interface has the ethtool counters of an mlx5
 * adapter. They all grow by one each microsecond. Other ethtool requests fail with EOPNOTSUPP.
 *
 * Go makes system calls without the C library, so a seccomp filter hands SIOCETHTOOL to a child process that answers it. */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/ethtool.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static const char names[][ETH_GSTRING_LEN] = {
	"rx_prio3_discards", "rx_discards_phy", "rx_prio3_pause", "rx_prio3_pause_duration", "tx_prio3_pause", "tx_prio3_bytes",
	"tx_pause_storm_warning_events", "tx_pause_storm_error_events", "rx_crc_errors_phy",
};
enum { COUNT = sizeof names / sizeof *names };

/* Copies between this process and the caller's memory, and returns 0 or -EFAULT. */
static int copy(typeof(process_vm_readv) transfer, pid_t pid, const void *local, void *remote, size_t bytes)
{
	struct iovec here = {(void *)local, bytes}, there = {remote, bytes};
	return transfer(pid, &here, 1, &there, 1, 0) == (ssize_t)bytes ? 0 : -EFAULT;
}

static int answer(pid_t pid, void *argument)
{
	struct ifreq request = {0};
	uint32_t command = 0;
	if (copy(process_vm_readv, pid, &request, argument, sizeof request) ||
	    copy(process_vm_readv, pid, &command, request.ifr_data, sizeof command))
		return -EFAULT;

	switch (command) {
	case ETHTOOL_GDRVINFO: {
		struct ethtool_drvinfo info = {.cmd = command, .driver = "mlx5_core", .n_stats = COUNT};
		return copy(process_vm_writev, pid, &info, request.ifr_data, sizeof info);
	}
	case ETHTOOL_GSTRINGS:
		return copy(process_vm_writev, pid, names, request.ifr_data + sizeof(struct ethtool_gstrings), sizeof names);
	case ETHTOOL_GSTATS: {
		struct timespec now;
		uint64_t values[COUNT];
		clock_gettime(CLOCK_MONOTONIC, &now);
		for (int i = 0; i < COUNT; i++)
			values[i] = now.tv_sec * 1000000 + now.tv_nsec / 1000;
		return copy(process_vm_writev, pid, values, request.ifr_data + sizeof(struct ethtool_stats), sizeof values);
	}
	}
	return -EOPNOTSUPP;
}

static void serve(int listener)
{
	for (;;) {
		struct seccomp_notif call = {0};
		if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) {
			if (errno == EINTR || errno == ENOENT) /* a signal interrupted the caller, which tries again */
				continue;
			err(1, "receiving a request");
		}
		struct seccomp_notif_resp response = {.id = call.id, .error = answer(call.pid, (void *)call.data.args[2])};
		ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response); /* it fails only if the caller was interrupted */
	}
}

int main(int argc, char **argv)
{
	if (argc < 2)
		errx(2, "usage: with-counters PROGRAM [ARGUMENT...]");
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_ioctl, 0, 3),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[1])),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SIOCETHTOOL, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
	int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
	if (listener < 0)
		err(1, "seccomp");

	pid_t parent = getpid(), child = fork();
	if (child < 0)
		err(1, "fork");
	if (child == 0) {
		if (prctl(PR_SET_PDEATHSIG, SIGKILL) || getppid() != parent)
			return 1;
		serve(listener);
	}
	execvp(argv[1], argv + 1);
	err(1, "%s", argv[1]);
}
