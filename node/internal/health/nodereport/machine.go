package nodereport

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"

	"objstore/admin"
	"objstore/internal/base/machine"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/verbs"
	"objstore/node/internal/network/rdmasetup"
)

const (
	machineTimeout = 15 * time.Second
	maxInterfaces  = 256
	maxFileLines   = 256
	maxSavedBytes  = 2 << 20 // of the saved pfc-check result, as JSON
)

// Machine reads the machine that this process runs on. The zero value is ready to use.
type Machine struct {
	reading singleflight.Group // a driver that hangs holds one goroutine, however often it is asked
	lib     *verbs.Library     // only the running read uses it
}

// Read describes the machine. It fails only if the reading takes too long. The caller must not change the result.
func (m *Machine) Read(ctx context.Context) (*admin.MachineReport, error) {
	done := m.reading.DoChan("", func() (any, error) { return m.read(context.WithoutCancel(ctx)), nil })
	select {
	case result := <-done:
		report, _ := result.Val.(*admin.MachineReport)
		return report, nil
	case <-time.After(machineTimeout):
		return nil, fmt.Errorf("no answer from the kernel in %s; an RDMA driver may hang, so check dmesg", machineTimeout)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (m *Machine) read(ctx context.Context) *admin.MachineReport {
	root := os.DirFS("/")
	r := &admin.MachineReport{Arch: runtime.GOARCH, Go: runtime.Version(), Files: kernelFiles(root),
		Hostname: value(root, "proc/sys/kernel/hostname", `.+`), Kernel: value(root, "proc/sys/kernel/osrelease", `.+`),
		OS: systemName(root), CPU: value(root, "proc/cpuinfo", `(?m)^(?:model name|CPU part)\s*: (.*)`)}
	note := func(what string, err error) {
		if err != nil {
			r.Errors = append(r.Errors, what+": "+message(err))
		}
	}
	resources, err := machine.Read(1)
	note("memory and cores", err)
	r.Cores = resources.Cores
	r.MemoryBytes = resources.MemoryBytes
	r.MemlockBytes = machine.MemlockBytes()
	if r.MemlockBytes == config.Unlimited {
		r.MemlockBytes = -1
	}
	r.Adapters, err = m.adapters()
	r.NoAdapters = message(err)
	r.Libraries = libraries(root) // after adapters, which loads them
	r.Interfaces, err = interfaces()
	note("network interfaces", err)
	saved, err := rdmasetup.SavedCheck(ctx)
	if err == nil && saved.Found {
		r.SavedCheck, err = shorten(saved.Report)
		r.SavedDrift = saved.Drift
	}
	note("the saved pfc-check result", err)
	return r
}

// value returns the last group of the pattern's first match in a file, or "".
func value(root fs.FS, name, pattern string) string {
	text, _ := fs.ReadFile(root, name) // the value stays unknown
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		return ""
	}
	return string(match[len(match)-1])
}

// systemName returns the distribution's name. os-release(5) allows either file.
func systemName(root fs.FS) string {
	const pattern = `(?m)^PRETTY_NAME="?([^"\n]*)`
	return cmp.Or(value(root, "etc/os-release", pattern), value(root, "usr/lib/os-release", pattern), "unknown")
}

// kernelFiles returns the allowed parts of the allowed files. Files that this kernel lacks are left out.
func kernelFiles(root fs.FS) map[string][]string {
	const (
		everyLine = `.+`
		modules   = `(?:ib_|rdma_|iw_|mlx|bnxt|irdma|ice\b|ionic|efa\b|siw\b|nvidia|nv_peer|bonding|8021q)`
	)
	files := map[string][]string{}
	for _, allowed := range []struct{ glob, pattern string }{
		{"proc/version", everyLine},
		{"proc/cmdline", `\b(?:(?:intel_|amd_)?iommu[.a-z]*|pci|pcie_aspm|(?:default_)?hugepages(?:z)?|isolcpus)=\S*`},
		{"proc/uptime", everyLine},
		{"proc/loadavg", everyLine},
		{"proc/meminfo", `(?m)^(?:Mem|Swap|Huge|AnonHuge|Mlocked|Dirty).*`},
		{"proc/modules", `(?m)^` + modules + `\S*`},
		{"proc/self/limits", everyLine},
		{"proc/self/status", `(?m)^(?:Uid|Vm(?:Pin|Lck|RSS|HWM)|Threads|CapEff|Seccomp|Cpus_allowed_list|Mems_allowed_list):.*`},
		{"proc/self/uid_map", everyLine},
		{"proc/net/route", everyLine},
		{"proc/sys/net/ipv4/conf/all/arp_*", everyLine},
		{"proc/sys/net/ipv4/conf/all/rp_filter", everyLine},
		{"proc/sys/kernel/tainted", everyLine},
		{"sys/kernel/mm/transparent_hugepage/enabled", everyLine},
		{"sys/class/dmi/id/sys_vendor", everyLine},
		{"sys/class/dmi/id/product_name", everyLine},
		{"sys/class/infiniband/*/fw_ver", everyLine}, // also of the devices that libibverbs cannot open
		{"sys/class/infiniband/*/device/uevent", `(?m)^(?:DRIVER|PCI_ID|PCI_SLOT_NAME)=.*`},
		{"sys/module/ib_core/parameters/netns_mode", everyLine},
		{"sys/module/mlx*/version", everyLine}, // vendor drivers have a version
		{"sys/module/bnxt*/version", everyLine},
		{"sys/module/irdma/version", everyLine},
		{"sys/module/nvidia*/version", everyLine},
	} {
		names, _ := fs.Glob(root, allowed.glob) // fails only for a malformed pattern
		for _, name := range names {
			text, err := fs.ReadFile(root, name)
			lines := regexp.MustCompile(allowed.pattern).FindAllString(string(text), maxFileLines)
			if err != nil {
				lines = []string{"cannot read: " + err.Error()}
			}
			for _, line := range lines {
				files["/"+name] = append(files["/"+name], strings.Join(strings.Fields(line), " "))
			}
		}
	}
	nodes, _ := fs.ReadDir(root, "dev/infiniband") // absent without an RDMA driver
	for _, node := range nodes {
		if info, err := node.Info(); err == nil {
			files["/dev/infiniband"] = append(files["/dev/infiniband"], info.Mode().String()+" "+node.Name())
		}
	}
	return files
}

// libraries returns the paths of the RDMA libraries and providers that this process has loaded.
func libraries(root fs.FS) []string {
	mappings, _ := fs.ReadFile(root, "proc/self/maps") // the list stays empty
	paths := regexp.MustCompile(`(?m)/\S*(?:libibverbs\.so|libmlx|libefa|librdmacm|-rdmav\d+\.so|mlx5-device\.so)\S*`).FindAllString(string(mappings), -1)
	slices.Sort(paths)
	return slices.Compact(paths)
}

func interfaces() ([]admin.NetInterface, error) {
	all, err := net.Interfaces()
	if len(all) > maxInterfaces {
		all, err = all[:maxInterfaces], fmt.Errorf("only the first %d of %d are listed", maxInterfaces, len(all))
	}
	var list []admin.NetInterface
	for _, i := range all {
		entry := admin.NetInterface{Name: i.Name, MTUBytes: i.MTU, Flags: i.Flags.String()}
		addresses, addrErr := i.Addrs()
		err = errors.Join(err, addrErr)
		for _, a := range addresses {
			entry.Addresses = append(entry.Addresses, a.String())
		}
		list = append(list, entry)
	}
	return list, err
}

// shorten makes the result of a large cluster fit in maxSavedBytes. Findings are sorted worst first, so the worst stay.
// The error says what was left out.
func shorten(r *fabric.Report) (*fabric.Report, error) {
	var cut error
	for total := len(r.Results); ; r.Results, r.Facts = r.Results[:len(r.Results)/2], nil {
		encoded, err := json.Marshal(r)
		if err != nil {
			return nil, err
		}
		if len(encoded) <= maxSavedBytes {
			return r, cut
		}
		if len(r.Results) == 0 {
			return nil, fmt.Errorf("it exceeds %d bytes", maxSavedBytes)
		}
		cut = fmt.Errorf("it exceeds %d bytes, so only the worst %d of %d findings are included", maxSavedBytes, len(r.Results)/2, total)
	}
}
