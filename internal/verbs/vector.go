package verbs

import (
	"math/bits"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
)

// vectorTurns holds the next completion vector by device name.
type vectorTurns struct {
	sync.Mutex
	next map[string]int
}

// NextVector returns the completion vector for a new queue, round robin over all opens of the device through one Library.
// Each Library starts at a random vector, so that transports and processes with few queues do not all use the first ones.
//
// mlx5 assigns its first vectors to the CPUs of the adapter's NUMA node, so only that many are used. If the local CPUs are
// unknown, all vectors are used.
func (d *Device) NextVector() int {
	count := max(d.limits.Vectors, 1)
	if local := d.lib.sys.localCPUs(d.info.Name); local > 0 {
		count = min(count, local)
	}
	turns := &d.lib.vectors
	turns.Lock()
	defer turns.Unlock()
	if turns.next == nil {
		turns.next = map[string]int{}
	}
	next, started := turns.next[d.info.Name]
	if !started {
		next = rand.IntN(count)
	}
	turns.next[d.info.Name] = next + 1
	return next % count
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
