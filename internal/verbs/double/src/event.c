/* Event files, and the asynchronous events of devices, ports and queues. */
#include "device.h"

int event_file_open(struct event_file *file)
{
	int pair[2];
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair))
		return errno;
	*file = (struct event_file){.user_fd = pair[0], .device_fd = pair[1]};
	return 0;
}

bool event_send(const struct event_file *file, const void *event, size_t size)
{
	return send(file->device_fd, event, size, MSG_DONTWAIT | MSG_NOSIGNAL) == (ssize_t)size;
}

/* Removes an object's unread events and returns their number. Both kinds of event begin with the user handle. */
uint32_t event_withdraw(const struct event_file *file, uint64_t user_handle)
{
	static struct ib_uverbs_async_event_desc others[4096];
	size_t count = 0, size = 0;
	uint32_t withdrawn = 0;
	while (count < LENGTH(others)) {
		ssize_t received = recv(file->user_fd, &others[count], sizeof *others, MSG_DONTWAIT);
		if (received <= 0)
			break;
		size = received;
		if (others[count].element == user_handle)
			withdrawn++;
		else
			count++;
	}
	for (size_t i = 0; i < count; i++)
		event_send(file, &others[i], size);
	return withdrawn;
}

void raise_event(struct object *object, enum ibv_event_type type)
{
	struct ib_uverbs_async_event_desc event = {.element = object->user_handle, .event_type = type};
	if (event_send(&object->context->file.events, &event, sizeof event))
		object->async_events++;
}

void raise_port_event(const struct port *port, enum ibv_event_type type)
{
	struct ib_uverbs_async_event_desc event = {.element = port->number, .event_type = type};
	FOR_EACH(context, CONTEXT)
		if (context->file.device == port->device)
			event_send(&context->file.events, &event, sizeof event);
}

/* Withdraws the unread events of an object that is being destroyed, and returns how many the program has read.
 * The library waits until that many are acknowledged. */
uint32_t settle_async_events(struct object *object)
{
	if (!object->async_events)
		return 0;
	return object->async_events - event_withdraw(&object->context->file.events, object->user_handle);
}
