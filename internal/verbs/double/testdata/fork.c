/* Forks while the device is open and another thread sends it commands. Parent, children and grandchildren must all be
 * able to use it. */
#include <assert.h>
#include <infiniband/verbs.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static struct ibv_mr *open_and_register(void)
{
	static char buffer[64];
	struct ibv_context *context = ibv_open_device(ibv_get_device_list(NULL)[0]);
	assert(context);
	struct ibv_mr *region = ibv_reg_mr(ibv_alloc_pd(context), buffer, sizeof buffer, IBV_ACCESS_REMOTE_READ);
	assert(region);
	return region;
}

static void *keep_querying(void *context)
{
	for (struct ibv_port_attr port;; usleep(1))
		assert(!ibv_query_port(context, 1, &port));
}

static void run_descendants(const struct ibv_mr *inherited, int generations)
{
	if (!fork()) {
		alarm(60); /* a deadlocked child must not outlive the test */
		struct ibv_mr *own = open_and_register();
		assert(own->rkey != inherited->rkey);
		close(inherited->context->cmd_fd);
		if (generations > 1)
			run_descendants(own, generations - 1);
		exit(ibv_dereg_mr(own));
	}
	int status;
	assert(wait(&status) > 0);
	if (status)
		exit(WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
}

int main(void)
{
	struct ibv_mr *region = open_and_register();
	pthread_t thread;
	assert(!pthread_create(&thread, NULL, keep_querying, region->context));
	for (int i = 0; i < 8; i++)
		run_descendants(region, 2);
	return ibv_dereg_mr(region);
}
