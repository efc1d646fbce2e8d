/* The parser of RDMA_DOUBLE_DEVICES: comma-separated ports, each name[:port]@[address[%netdev][+...]][/option]... */
#include "device.h"
#include <arpa/inet.h>
#include <ctype.h>

#define LINK_LOCAL_PREFIX UINT64_C(0xfe80000000000000)
#define GUID_BASE UINT64_C(0x0002c90300000000)

struct port configured_ports[MAX_PORTS];
int port_count, device_count;

static _Noreturn void reject(const char *text, const char *expected)
{
	die("RDMA_DOUBLE_DEVICES: found \"%s\", expected %s", text, expected);
}

static uint64_t parse_number(const char *text, uint64_t max)
{
	char *end;
	uint64_t number = strtoull(text, &end, 0);
	if (end == text || *end || number > max)
		die("RDMA_DOUBLE_DEVICES: found \"%s\", expected a number up to %llu", text, (unsigned long long)max);
	return number;
}

static void parse_rate(struct port *port, const char *text)
{
	static const struct {
		const char *gbps;
		uint8_t width, speed;
		const char *sysfs;
	} rates[] = {
		{"10", 1, 4, "10 Gb/sec (1X QDR)"},
		{"25", 1, 32, "25 Gb/sec (1X EDR)"},
		{"40", 2, 4, "40 Gb/sec (4X QDR)"},
		{"50", 1, 64, "50 Gb/sec (1X HDR)"},
		{"100", 2, 32, "100 Gb/sec (4X EDR)"},
		{"200", 2, 64, "200 Gb/sec (4X HDR)"},
		{"400", 2, 128, "400 Gb/sec (4X NDR)"},
	};
	for (size_t i = 0; i < LENGTH(rates); i++) {
		if (!strcmp(text, rates[i].gbps)) {
			port->width = rates[i].width;
			port->speed = rates[i].speed;
			port->rate = rates[i].sysfs;
			return;
		}
	}
	reject(text, "a rate of 10, 25, 40, 50, 100, 200 or 400");
}

/* Returns an enum ibv_mtu, or 0 if there is none of that size. */
uint8_t mtu_code(uint64_t bytes)
{
	for (int code = IBV_MTU_256; code <= IBV_MTU_4096; code++)
		if (bytes == 128u << code)
			return code;
	return 0;
}

static uint8_t parse_mtu(const char *text)
{
	uint8_t code = mtu_code(parse_number(text, 4096));
	if (!code)
		reject(text, "an MTU of 256, 512, 1024, 2048 or 4096");
	return code;
}

static void parse_pkeys(struct port *port, char *text)
{
	for (port->pkey_count = 0; text; port->pkey_count++) {
		if (port->pkey_count == MAX_PKEYS)
			reject(text, "at most 8 P_Keys");
		port->pkeys[port->pkey_count] = parse_number(strsep(&text, "+"), UINT16_MAX);
	}
}

static void parse_option(struct port *port, char *value)
{
	const char *name = strsep(&value, "=");
	if (isdigit(name[0]))
		port->mtu = parse_mtu(name);
	else if (!strcmp(name, "down"))
		port->down = true;
	else if (!strcmp(name, "nodc"))
		port->no_dc = true;
	else if (!strcmp(name, "grh"))
		port->grh_required = true;
	else if (!strcmp(name, "firmware"))
		port->firmware = true;
	else if (value && !strcmp(name, "fabric"))
		port->fabric = parse_number(value, UINT16_MAX);
	else if (value && !strcmp(name, "numa"))
		port->numa_node = parse_number(value, INT_MAX);
	else if (value && !strcmp(name, "rate"))
		parse_rate(port, value);
	else if (value && !strcmp(name, "limit"))
		port->limit_mbps = parse_number(value, 1600000);
	else if (value && !strcmp(name, "delay"))
		port->delay_ns = parse_number(value, 1000000) * 1000;
	else if (value && !strcmp(name, "lid"))
		port->lid = parse_number(value, UINT16_MAX);
	else if (value && !strcmp(name, "prefix"))
		port->gids[0].global.subnet_prefix = htobe64(parse_number(value, UINT64_MAX));
	else if (value && !strcmp(name, "pkeys"))
		parse_pkeys(port, value);
	else
		reject(name, "an MTU, down, nodc, grh, firmware, fabric=, numa=, rate=, limit=, delay=, lid=, prefix= or pkeys=");
}

/* Each address gets two GIDs: RoCE v1 at an even index, RoCE v2 at the next. */
static void parse_address(struct port *port, char *text)
{
	const char *address = strsep(&text, "%");
	union ibv_gid gid = {.raw = {[10] = 0xff, [11] = 0xff}};
	if (inet_pton(AF_INET, address, gid.raw + 12) != 1 && inet_pton(AF_INET6, address, gid.raw) != 1)
		reject(address, "an IP address");
	if (port->gid_count == MAX_GIDS)
		reject(address, "at most 7 addresses");
	for (int version = 1; version <= 2; version++) {
		snprintf(port->netdevs[port->gid_count], IF_NAMESIZE, "%s", text ? text : "");
		port->gids[port->gid_count++] = gid;
	}
}

static void parse_roce_addresses(struct port *port, char *text)
{
	port->grh_required = true;
	port->gid_count = LINK_LOCAL_GIDS;
	while (text && *text)
		parse_address(port, strsep(&text, "+"));

	/* Derive the link-local GIDs from the first address, so that they differ between hosts. */
	uint32_t host = be64toh(port->gids[2].global.interface_id);
	port->gids[0].global.interface_id = htobe64(GUID_BASE + ((uint64_t)port_count << 32) + host);
	port->gids[1] = port->gids[0];
	memcpy(port->netdevs[0], port->netdevs[2], 2 * IF_NAMESIZE);
}

static void parse_name(struct port *port, char *text)
{
	const char *name = strsep(&text, ":");
	if (!*name || strlen(name) >= sizeof port->device_name || name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_-")])
		reject(name, "a device name such as mlx5_0");
	strcpy(port->device_name, name);
	port->number = text ? parse_number(text, MAX_PORTS) : 1;

	int earlier_ports = 0;
	for (int i = 0; i < port_count; i++) {
		if (!strcmp(configured_ports[i].device_name, name)) {
			port->device = configured_ports[i].device;
			earlier_ports++;
		}
	}
	if (port->number != earlier_ports + 1)
		reject(name, "its ports in order, from 1");
	if (!earlier_ports)
		port->device = device_count++;
}

static struct port parse_port(char *text)
{
	struct port port = {.mtu = IBV_MTU_4096, .numa_node = -1, .pkeys = {0xffff}, .pkey_count = 1};
	port.gids[0].global.subnet_prefix = htobe64(LINK_LOCAL_PREFIX);
	parse_rate(&port, "100");
	if (!strchr(text, '@'))
		reject(text, "name@address");
	parse_name(&port, strsep(&text, "@"));
	char *addresses = strsep(&text, "/");
	while (text)
		parse_option(&port, strsep(&text, "/"));
	if (port.delay_ns && !port.limit_mbps)
		reject("delay=", "limit= with it");

	if (!port.lid) {
		parse_roce_addresses(&port, addresses);
		return port;
	}
	if (*addresses)
		reject(addresses, "no address on an InfiniBand port");
	port.infiniband = true;
	port.gids[0].global.interface_id = htobe64(GUID_BASE + ((uint64_t)port.fabric << 16) + port.lid);
	port.gid_count = 1;
	return port;
}

void parse_ports(const char *description)
{
	for (char *text = strdupa(description); text && *text; port_count++) {
		if (port_count == MAX_PORTS)
			reject(text, "at most 32 ports");
		configured_ports[port_count] = parse_port(strsep(&text, ","));
	}
}

/* Returns the index of a device's port in the port tables, or -1. */
int port_index(int device, int number)
{
	for (int i = 0; i < port_count; i++)
		if (configured_ports[i].device == device && configured_ports[i].number == number)
			return i;
	return -1;
}
