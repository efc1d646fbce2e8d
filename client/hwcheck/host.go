package hwcheck

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/internal/fabric"
	"objstore/internal/verbs"
)

const priorities = 8

// timeRegistration registers untouched memory, whose pages the kernel must first provide, and then
// the same memory again.
func timeRegistration(s *scope, p *port, size int) (string, error) {
	cfg := verbs.MemoryNear(size, p.Info)
	cfg.Lazy = true
	mem, err := verbs.NewMemory(cfg)
	if err != nil {
		return "", err
	}
	s.add(mem)
	var parts []string
	for _, kind := range []string{"new", "reused"} {
		began := time.Now()
		mr, err := p.pd.Register(mem, 0, size, fullAccess)
		if err != nil {
			return "", err
		}
		took := time.Since(began)
		if err := mr.Close(); err != nil {
			return "", err
		}
		parts = append(parts, fmt.Sprintf("%s memory %s (%.3f s/GiB), released in %s",
			kind, rounded(took), took.Seconds()*(1<<30)/float64(size), rounded(time.Since(began)-took)))
	}
	pages, _ := mem.Pages()
	return fmt.Sprintf("%d bytes, %s: %s", size, pages, strings.Join(parts, "; ")), nil
}

// sleepStates lists the first CPU's idle states. Leaving one delays a completion's interrupt.
func sleepStates(root fabric.Root) (string, error) {
	const dir = "sys/devices/system/cpu/cpu0/cpuidle"
	var states []string
	for _, state := range root.Names(dir).Value {
		at := dir + "/" + state + "/"
		name, latency := root.Text(at+"name"), root.Int(at+"latency")
		if !name.OK() || !latency.OK() {
			continue
		}
		text := fmt.Sprintf("%s wakes in %d µs", name.Value, latency.Value)
		if root.Int(at+"disable").Value != 0 {
			text += " (disabled)"
		}
		states = append(states, text)
	}
	if len(states) == 0 {
		return "", skipf("not measured: the kernel shows no idle states, as in most virtual machines")
	}
	return strings.Join(states, ", "), nil
}

// readPriorities returns the bytes that a RoCE port's interface has counted for each priority, under
// the names of NVIDIA's and Broadcom's drivers. A VLAN has none, so the adapter's own interfaces follow.
func (c *check) readPriorities(p *port) map[string]uint64 {
	counters := map[string]uint64{}
	if !p.ethernet() {
		return counters
	}
	for _, netdev := range append([]string{p.gid.NetDev}, p.Info.NetDevs...) {
		stats, _ := c.system.Kernel.Stats(netdev) // priorityGrowth reports that there are none
		for priority := range priorities {
			for _, direction := range []string{"tx", "rx"} {
				for _, format := range []string{"%s_prio%d_bytes", "%s_bytes_pri%d"} {
					name := fmt.Sprintf(format, direction, priority)
					if value, ok := stats[name]; ok {
						counters[netdev+" "+name] = value
					}
				}
			}
		}
	}
	return counters
}

// priorityGrowth lists the counters that grew. They include other programs' traffic.
func priorityGrowth(before, after map[string]uint64) (string, error) {
	if len(before) == 0 || len(after) == 0 {
		return "", skipf("not measured: the port has no Ethernet counters by priority")
	}
	var grown []string
	for _, name := range slices.Sorted(maps.Keys(after)) {
		if n := fabric.Delta(before[name], after[name], false); n > 0 {
			grown = append(grown, fmt.Sprintf("%s +%d", name, n))
		}
	}
	return cmp.Or(strings.Join(grown, ", "), "no counter grew"), nil
}
