/* The thread that plays all adapters of a process. Ringing a doorbell is a plain store, so the thread has to poll.
 * The longer it has been idle, the longer it sleeps. */
#include "device.h"
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>

#define MIN_SLEEP_NS (MILLISECOND / 50)
#define MAX_SLEEP_NS (4 * MILLISECOND)
#define FAULT_REFRESH_NS (10 * MILLISECOND)

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static _Atomic int waiting_commands;

void device_lock(void)
{
	waiting_commands++;
	pthread_mutex_lock(&mutex);
	waiting_commands--;
}

void device_unlock(void)
{
	pthread_mutex_unlock(&mutex);
}

/* The threads that were waiting do not exist in a forked child. */
void device_unlock_in_child(void)
{
	waiting_commands = 0;
	device_unlock();
}

void engine_wake(struct process *process)
{
	process->wakeups++;
	syscall(SYS_futex, &process->wakeups, FUTEX_WAKE, 1, NULL, NULL, 0);
}

/* Gives each queue one turn and reports whether any made progress. */
static bool poll_queues(void)
{
	bool progress = false;
	FOR_EACH(qp, QP) {
		progress |= receive_queue_step(qp);
		progress |= send_queue_step(qp);
	}
	FOR_EACH(cq, CQ)
		cq_notify(cq);
	return progress;
}

static void *run(void *unused)
{
	pthread_setname_np(pthread_self(), "mlx5-engine");
	self->engine_tid = gettid();
	uint64_t last_progress = 0, last_refresh = 0;
	for (;;) {
		uint32_t wakeups = self->wakeups, steps = clock_steps();
		pthread_mutex_lock(&mutex);
		bool progress = poll_queues();
		uint64_t now = clock_ns(CLOCK_MONOTONIC);
		if (now - last_refresh >= FAULT_REFRESH_NS) {
			faults_refresh();
			last_refresh = now;
		}
		pthread_mutex_unlock(&mutex);

		if (progress)
			last_progress = now;
		else if (clock_await_step(steps))
			continue;
		/* The mutex is not fair: a busy engine has to pause, or it would starve commands. */
		if (!progress || waiting_commands) {
			struct timespec pause = {.tv_nsec = MIN(MIN_SLEEP_NS + (now - last_progress) / 4, MAX_SLEEP_NS)};
			syscall(SYS_futex, &self->wakeups, FUTEX_WAIT, wakeups, &pause, NULL, 0);
		}
	}
	return unused;
}

/* The thread lives as long as the process. It blocks all signals, so the program's handlers never run on it. */
void engine_start(void)
{
	sigset_t all, previous;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &previous);
	pthread_t thread;
	int error = pthread_create(&thread, NULL, run, NULL);
	if (error)
		die("starting the engine: %s", strerror(error));
	pthread_sigmask(SIG_SETMASK, &previous, NULL);
}
