package fabric

import (
	"fmt"
	"strconv"
	"strings"
)

const capIPCLock = 14 // bit of CapEff

// hugePagesDir names the page size. vm.nr_hugepages counts pages of the default size, which is 512 MiB on arm64 with
// 64 KiB base pages.
const hugePagesDir = "sys/kernel/mm/hugepages/hugepages-2048kB"

// limits reads what bounds a process (0: this one) and the machine's huge pages.
func (s System) limits(process int) Limits {
	name := "self"
	if process > 0 {
		name = strconv.Itoa(process)
	}
	l := Limits{Process: name, HugeFree: s.Root.Int(hugePagesDir + "/free_hugepages"), HugeTotal: s.Root.Int(hugePagesDir + "/nr_hugepages")}
	l.Uptime = then(s.Root.Text("proc/uptime"), func(t string) Reading[int64] {
		seconds, _, _ := strings.Cut(t, ".")
		return ask("/proc/uptime", func() (int64, error) { return strconv.ParseInt(seconds, 10, 64) })
	})
	text := s.Root.Text("proc/" + name + "/limits")
	l.Memlock, l.Nofile = limit(text, "Max locked memory"), limit(text, "Max open files")
	l.LockAny = then(s.Root.Text("proc/"+name+"/status"), func(t string) Reading[bool] {
		for line := range strings.Lines(t) {
			if hex, ok := strings.CutPrefix(line, "CapEff:"); ok {
				caps, err := strconv.ParseUint(strings.TrimSpace(hex), 16, 64)
				if err != nil {
					return failed[bool]("/proc/%s/status: read CapEff %q, expected hexadecimal digits", name, strings.TrimSpace(hex))
				}
				return measured(caps&(1<<capIPCLock) != 0)
			}
		}
		return failed[bool]("/proc/%s/status: no CapEff", name)
	})
	l.NUMANodes = then(s.Root.Names("sys/devices/system/node"), func(names []string) Reading[int64] {
		n := int64(0)
		for _, name := range names {
			if digits, ok := strings.CutPrefix(name, "node"); ok && digits != "" && trimDigits(digits) == "" {
				n++
			}
		}
		return measured(n)
	})
	l.LLDPAD = s.Root.exists("run/lldpad.pid")
	return l
}

// limit takes a soft limit out of /proc/PID/limits.
func limit(text Reading[string], name string) Reading[uint64] {
	return then(text, func(t string) Reading[uint64] {
		for line := range strings.Lines(t) {
			rest, ok := strings.CutPrefix(line, name)
			if !ok {
				continue
			}
			fields := strings.Fields(rest)
			if len(fields) == 0 {
				break
			}
			if fields[0] == "unlimited" {
				return measured(unlimitedBytes)
			}
			n, err := strconv.ParseUint(fields[0], 10, 64)
			if err != nil {
				return failed[uint64]("limits: read %s %q, expected a number", name, fields[0])
			}
			return measured(n)
		}
		return Reading[uint64]{State: Absent, Why: fmt.Sprintf("limits: no line %q", name)}
	})
}
