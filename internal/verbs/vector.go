package verbs

import (
	"math/bits"
	"strconv"
	"strings"
	"sync"
)

// vectorTurns counts completion queues by device name. It is shared by the process because each transport loads the library
// and opens the device separately.
var vectorTurns = struct {
	sync.Mutex
	next map[string]int
}{next: map[string]int{}}

// NextVector returns the completion vector for a new queue, round robin over all opens of the device in this process.
//
// mlx5 assigns its first vectors to the CPUs of the adapter's NUMA node, so only that many are used. If the local CPUs are
// unknown, all vectors are used.
func (d *Device) NextVector() int {
	count := max(d.limits.Vectors, 1)
	if local := d.lib.sys.localCPUs(d.info.Name); local > 0 {
		count = min(count, local)
	}
	vectorTurns.Lock()
	defer vectorTurns.Unlock()
	vector := vectorTurns.next[d.info.Name] % count
	vectorTurns.next[d.info.Name] = vector + 1
	return vector
}

// localCPUs counts the CPUs on a device's NUMA node; 0 means unknown.
func (s sysfs) localCPUs(name string) int {
	mask, err := s.read(s.device(name), "device", "local_cpus")
	if err != nil {
		return 0
	}
	return countCPUs(mask)
}

// countCPUs counts the bits of a kernel CPU mask such as "00ff,ffff0000". A malformed mask has none.
func countCPUs(mask string) int {
	count := 0
	for group := range strings.SplitSeq(mask, ",") {
		word, err := strconv.ParseUint(group, 16, 32)
		if err != nil {
			return 0
		}
		count += bits.OnesCount64(word)
	}
	return count
}
