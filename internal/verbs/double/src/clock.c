/* The fabric's clock, in the shared file `clock`. It is CLOCK_MONOTONIC until ../clock.go steps it. */
#include "device.h"
#include <linux/futex.h>

#define SECOND (1000 * MILLISECOND)

static struct {
	_Atomic int64_t state;  /* positive: the time, while it is stepped; otherwise what to add to CLOCK_MONOTONIC */
	_Atomic uint32_t steps; /* a futex that changes with the state */
	uint32_t notice;        /* written with each step, for inotify */
} *shared_clock;
static uint64_t boot_time_ns;

EXPORT void fabric_clock_attach(void)
{
	if (shared_clock)
		return;
	boot_time_ns = clock_ns(CLOCK_REALTIME) - clock_ns(CLOCK_MONOTONIC);
	shared_clock = fabric_map("clock", sizeof *shared_clock);
}

uint64_t fabric_now_ns(void)
{
	for (;;) {
		int64_t state = shared_clock->state;
		uint64_t now = state + (state > 0 ? 0 : clock_ns(CLOCK_MONOTONIC));
		if (state == shared_clock->state)
			return now;
	}
}

/* Replaces the vDSO's clock_gettime in programs that are built for the rate model (../testdata/modeltime). */
EXPORT int fabric_clock_gettime(clockid_t clock, struct timespec *out)
{
	uint64_t now = fabric_now_ns() + (clock == CLOCK_REALTIME ? boot_time_ns : 0);
	*out = (struct timespec){.tv_sec = now / SECOND, .tv_nsec = now % SECOND};
	return 0;
}

EXPORT int fabric_clock_stepped(void)
{
	return shared_clock->state > 0;
}

uint32_t clock_steps(void)
{
	return shared_clock->steps;
}

/* Waits until clock_steps() differs from steps. Returns false at once if the clock runs freely. */
bool clock_await_step(uint32_t steps)
{
	if (!fabric_clock_stepped())
		return false;
	syscall(SYS_futex, &shared_clock->steps, FUTEX_WAIT, steps, NULL, NULL, 0);
	return true;
}
