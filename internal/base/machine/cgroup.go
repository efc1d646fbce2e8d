package machine

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"objstore/internal/config"
)

// cgroupMemory returns the lowest memory limit, in bytes, of this process's cgroup and its ancestors.
func cgroupMemory(root fs.FS) int64 {
	lowest := int64(config.Unlimited)
	for _, dir := range cgroupDirs(root, "memory") {
		for _, file := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			lowest = min(lowest, parseLimit(readText(root, path.Join(dir, file))))
		}
		// Version 1 also reports the limit of ancestors that a container cannot see.
		for line := range strings.Lines(readText(root, path.Join(dir, "memory.stat"))) {
			if value, ok := strings.CutPrefix(line, "hierarchical_memory_limit "); ok {
				lowest = min(lowest, parseLimit(value))
			}
		}
	}
	return lowest
}

// cgroupCores returns the lowest CPU quota of this process's cgroup and its ancestors, rounded up to whole cores.
// GOMAXPROCS does not suffice: the Go runtime ignores the ancestors.
func cgroupCores(root fs.FS) int64 {
	lowest := int64(config.Unlimited)
	for _, dir := range cgroupDirs(root, "cpu") {
		quota, period, v2 := strings.Cut(readText(root, path.Join(dir, "cpu.max")), " ")
		if !v2 {
			quota, period = readText(root, path.Join(dir, "cpu.cfs_quota_us")), readText(root, path.Join(dir, "cpu.cfs_period_us"))
		}
		if q, p := parseLimit(quota), parseLimit(period); q != config.Unlimited && p != config.Unlimited {
			lowest = min(lowest, (q-1)/p+1)
		}
	}
	return lowest
}

// parseLimit reads a positive number. Anything else, such as "max" or -1, means no limit.
func parseLimit(text string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil || n <= 0 {
		return config.Unlimited
	}
	return n
}

// cgroupDirs returns the directories of this process's cgroup for a controller and of its visible ancestors, leaf first.
func cgroupDirs(root fs.FS, controller string) []string {
	group, fsType := membership(root, controller)
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	var dirs []string
	for line := range strings.Lines(readText(root, "proc/self/mountinfo")) {
		// proc(5): ID PARENT DEVICE ROOT MOUNTPOINT OPTIONS… - TYPE SOURCE SUPEROPTIONS
		before, after, _ := strings.Cut(line, " - ")
		mount, super := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(super) < 2 || super[0] != fsType || (fsType == "cgroup" && !listed(super[len(super)-1], controller)) {
			continue
		}
		below, ok := strings.CutPrefix(group+"/", strings.TrimSuffix(unescape.Replace(mount[3]), "/")+"/")
		if !ok || strings.HasPrefix(below, "../") {
			continue // the mount shows another subtree
		}
		for dir := path.Clean("/" + below); ; dir = path.Dir(dir) {
			dirs = append(dirs, path.Join(".", unescape.Replace(mount[4]), dir))
			if dir == "/" {
				break
			}
		}
	}
	return dirs
}

// membership returns this process's cgroup for a controller and the file system type of its hierarchy.
func membership(root fs.FS, controller string) (group, fsType string) {
	for line := range strings.SplitSeq(readText(root, "proc/self/cgroup"), "\n") {
		switch fields := strings.SplitN(line, ":", 3); {
		case len(fields) < 3:
		case listed(fields[1], controller):
			return fields[2], "cgroup"
		case fields[0] == "0":
			group, fsType = fields[2], "cgroup2"
		}
	}
	return group, fsType
}

func listed(list, word string) bool { return slices.Contains(strings.Split(list, ","), word) }
