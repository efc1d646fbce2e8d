/* The tree at SYSFS_PATH, in which libibverbs finds devices, GIDs and P_Keys. Processes with equal devices share one. */
#include "device.h"
#include <stdarg.h>
#include <sys/stat.h>

const char *sysfs_root;

static void make_parents(char *path)
{
	for (char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
		*slash = 0;
		mkdir(path, 0755); /* a failure shows when the file is created */
		*slash = '/';
	}
}

static bool holds(const char *path, const char *value)
{
	char line[128];
	FILE *file = fopen(path, "re");
	if (!file)
		return false;
	bool equal = fscanf(file, "%127[^\n]", line) == 1 && !strcmp(line, value);
	fclose(file);
	return equal;
}

/* Writes one attribute. It is renamed into place because other processes may be reading or writing it. */
__attribute__((format(printf, 2, 3))) static void put(const char *value, const char *path_format, ...)
{
	char name[256], path[PATH_MAX], temporary[PATH_MAX];
	va_list arguments;
	va_start(arguments, path_format);
	vsnprintf(name, sizeof name, path_format, arguments);
	va_end(arguments);
	snprintf(path, sizeof path, "%s/class/%s", sysfs_root, name);
	snprintf(temporary, sizeof temporary, "%s/next.%d", sysfs_root, getpid());
	if (holds(path, value))
		return;
	make_parents(path);
	FILE *file = fopen(temporary, "we");
	if (!file || fprintf(file, "%s\n", value) < 0 || fclose(file) || rename(temporary, path))
		die("writing %s: %m", path);
}

/* Formats up to 16 bytes as colon-separated groups of four digits. The result is valid until the next call. */
static const char *hex_groups(const uint8_t *bytes, int count)
{
	static char text[41];
	for (int i = 0; i < count / 2; i++)
		sprintf(text + 5 * i, ":%02x%02x", bytes[2 * i], bytes[2 * i + 1]);
	return text + 1;
}

static void put_device(const struct port *port)
{
	const char *name = port->device_name;
	char text[PATH_MAX];
	put("1", "infiniband_verbs/uverbs%d/abi_version", port->device);
	put("1:3", "infiniband_verbs/uverbs%d/dev", port->device); /* /dev/null */
	put(name, "infiniband_verbs/uverbs%d/ibdev", port->device);
	put("1: CA", "infiniband/%s/node_type", name);
	put(hex_groups(port->gids[0].raw + 8, 8), "infiniband/%s/node_guid", name);
	snprintf(text, sizeof text, "%d", port->numa_node);
	put(text, "infiniband/%s/device/numa_node", name);

	/* libibverbs gives a device with this name to another provider. Such a device can only be opened and queried. */
	if (!strncmp(name, "rxe", 3))
		return;
	put("pci:v000015B3d0000101Dsv000015B3sd00000000bc02sc00i00", "infiniband/%s/device/modalias", name); /* ConnectX-6 Dx */
	snprintf(text, sizeof text, "%s/class/infiniband/%s/device/driver", sysfs_root, name);
	if (symlink("mlx5_core", text) && errno != EEXIST)
		die("creating %s: %m", text);
}

static void put_port(const struct port *port)
{
	char dir[64], text[16];
	snprintf(dir, sizeof dir, "infiniband/%s/ports/%d", port->device_name, port->number);
	put(port->infiniband ? "InfiniBand" : "Ethernet", "%s/link_layer", dir);
	put(port->rate, "%s/rate", dir);
	for (int i = 0; i < port->pkey_count; i++) {
		snprintf(text, sizeof text, "0x%04x", port->pkeys[i]);
		put(text, "%s/pkeys/%d", dir, i);
	}
	sysfs_update(port);
}

/* Rewrites the attributes that faults can change. */
void sysfs_update(const struct port *port)
{
	char dir[64], lid[8];
	snprintf(dir, sizeof dir, "infiniband/%s/ports/%d", port->device_name, port->number);
	snprintf(lid, sizeof lid, "0x%x", port->lid);
	put(lid, "%s/lid", dir);
	for (int i = MAX_GIDS - 1; i >= 0; i--) {
		put(gid_version(port, i) == 2 ? "RoCE v2" : "IB/RoCE v1", "%s/gid_attrs/types/%d", dir, i);
		if (port->netdevs[i][0])
			put(port->netdevs[i], "%s/gid_attrs/ndevs/%d", dir, i);
		put(hex_groups(port->gids[i].raw, 16), "%s/gids/%d", dir, i);
	}
	put(port->down ? "1: DOWN" : "4: ACTIVE", "%s/state", dir);
}

void sysfs_create(void)
{
	sysfs_root = getenv("SYSFS_PATH");
	if (!sysfs_root || !*sysfs_root)
		die("SYSFS_PATH is not set; start the program with with-device");
	char last_file[PATH_MAX];
	snprintf(last_file, sizeof last_file, "%s/class/infiniband_verbs/abi_version", sysfs_root);
	if (access(last_file, F_OK) == 0)
		return;
	for (int i = 0; i < port_count; i++) {
		if (configured_ports[i].number == 1)
			put_device(&configured_ports[i]);
		put_port(&configured_ports[i]);
	}
	put("6", "infiniband_verbs/abi_version");
}
