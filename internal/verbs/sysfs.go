package verbs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// sysfs is the folder where sysfs is mounted; tests have one of their own.
type sysfs string

// SysfsRoot is where libibverbs looks for devices: $SYSFS_PATH, or /sys.
func SysfsRoot() string { return cmp.Or(os.Getenv("SYSFS_PATH"), "/sys") }

func (s sysfs) device(name string) string {
	return filepath.Join(string(s), "class", "infiniband", name)
}

// folder is a device's own, which the kernel gives to no other, whatever the device is renamed to; nil: it cannot be read.
func (s sysfs) folder(name string) os.FileInfo {
	info, err := os.Stat(s.device(name))
	if err != nil {
		return nil
	}
	return info
}

// removed reports that the kernel has no such folder any more. What cannot be read is taken to be there.
func (s sysfs) removed(folder os.FileInfo) bool {
	names, err := s.devices()
	if folder == nil || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	for _, name := range names {
		info, err := os.Stat(s.device(name))
		if err != nil || os.SameFile(info, folder) { // an error: it is being renamed or removed
			return false
		}
	}
	return true
}

func (s sysfs) port(name string, port int) string {
	return filepath.Join(s.device(name), "ports", strconv.Itoa(port))
}

// devices lists the adapters that the kernel knows, sorted.
func (s sysfs) devices() ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(string(s), "class", "infiniband"))
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	sort.Strings(names)
	return names, nil
}

// ports lists the port numbers of a device, sorted.
func (s sysfs) ports(name string) ([]int, error) {
	entries, err := os.ReadDir(filepath.Join(s.device(name), "ports"))
	if err != nil {
		return nil, err
	}
	var ports []int
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil {
			ports = append(ports, n)
		}
	}
	sort.Ints(ports)
	return ports, nil
}

// read returns a file's text without surrounding space.
func (s sysfs) read(path ...string) (string, error) {
	b, err := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(b)), err
}

// driver names the kernel driver of a device: that of the PCI function, or rdma_rxe or siw for the software devices,
// which have none. "" is unknown.
func (s sysfs) driver(name string) (driver string, soft bool) {
	if target, err := os.Readlink(filepath.Join(s.device(name), "device", "driver")); err == nil {
		// A software device on a physical interface shows the interface's function as its own device.
		if _, err := os.Stat(filepath.Join(s.device(name), "parent")); err != nil {
			return filepath.Base(target), false
		}
	}
	if _, err := os.Stat(filepath.Join(s.device(name), "parent")); err == nil {
		return "rdma_rxe", true // only rxe has the attribute
	}
	if target, err := filepath.EvalSymlinks(s.device(name)); err == nil && strings.Contains(target, "/devices/virtual/") {
		return "siw", true
	}
	return "", false
}

// numaNode is the node of a device, or of its network interface where it is a software device; -1 is unknown.
func (s sysfs) numaNode(name string, netdevs []string) int {
	paths := []string{filepath.Join(s.device(name), "device", "numa_node")}
	for _, nd := range netdevs {
		paths = append(paths, filepath.Join(string(s), "class", "net", nd, "device", "numa_node"))
	}
	for _, p := range paths {
		if text, err := s.read(p); err == nil {
			if n, err := strconv.Atoi(text); err == nil && n >= 0 {
				return n
			}
		}
	}
	return -1
}

// netdevs are the network interfaces behind a device's ports, without repetition.
func (s sysfs) netdevs(name string) []string {
	seen := map[string]bool{}
	ports, _ := s.ports(name) // without ports there are none behind them
	for _, p := range ports {
		// Entry 0 is there as soon as the interface is; an unused entry answers EINVAL.
		if nd, err := s.read(s.port(name, p), "gid_attrs", "ndevs", "0"); err == nil && nd != "" {
			seen[nd] = true
		}
	}
	if nd, err := s.read(s.device(name), "parent"); err == nil && nd != "" {
		seen[nd] = true
	}
	var out []string
	for nd := range seen {
		out = append(out, nd)
	}
	sort.Strings(out)
	return out
}

// gids reads the table of a port. Unused entries are left out; an entry that vanishes while it is read too.
func (s sysfs) gids(name string, port int) ([]GIDEntry, error) {
	dir := s.port(name, port)
	entries, err := os.ReadDir(filepath.Join(dir, "gids"))
	if err != nil {
		return nil, err
	}
	var out []GIDEntry
	for _, e := range entries {
		index, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		text, err := s.read(dir, "gids", e.Name())
		if err != nil {
			if gone(err) {
				continue
			}
			return nil, err
		}
		gid, err := ParseGID(text)
		if err != nil {
			return nil, fmt.Errorf("%s/gids/%d: %w", dir, index, err)
		}
		if gid.IsZero() {
			continue
		}
		entry := GIDEntry{Index: index, GID: gid, Type: GIDTypeIB}
		kind, err := s.read(dir, "gid_attrs", "types", e.Name())
		switch {
		case gone(err): // InfiniBand ports of old kernels have no types
		case err != nil:
			return nil, err
		default:
			if entry.Type, err = parseGIDType(kind); err != nil {
				return nil, fmt.Errorf("%s/gid_attrs/types/%d: %w", dir, index, err)
			}
		}
		if nd, err := s.read(dir, "gid_attrs", "ndevs", e.Name()); err == nil {
			entry.NetDev = nd
		}
		out = append(out, entry)
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Index < out[j].Index })
	return out, nil
}

// gone reports an entry that is not there, or not any more.
func gone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENODEV)
}
