package machine

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/klauspost/cpuid/v2"
)

// isBareMetal reports whether the machine is known to have no hypervisor.
//
// A hypervisor can stop a guest's clock while it pauses the guest, which breaks the leader lease. A
// wrong "no" only costs CPU time, so the answer is "yes" only if every source can be read and agrees.
// Only x86 processors tell a program about a hypervisor. The firmware's names alone prove nothing,
// because a cloud uses the same vendor for its guests and its bare metal. A container sees the
// processor and the firmware of its host.
func isBareMetal(cpu *cpuid.CPUInfo, root fs.FS) bool {
	isX86 := cpu.Has(cpuid.SSE2)
	if !isX86 || cpu.Has(cpuid.HYPERVISOR) {
		return false
	}
	if readText(root, "sys/hypervisor/type") != "" { // A paravirtualized Xen guest may see the real processor.
		return false
	}
	// An operator can hide the processor's flag from a guest. That leaves the firmware's names.
	vendor := readText(root, "sys/class/dmi/id/sys_vendor")
	names := vendor + " " + readText(root, "sys/class/dmi/id/product_name")
	hypervisors := []string{"QEMU", "KVM", "VMware", "VirtualBox", "Virtual Machine", "Xen", "Bochs", "BHYVE", "Parallels",
		"OpenStack", "oVirt", "RHEV", "KubeVirt", "AHV", "Cloud Hypervisor"}
	return vendor != "" && !slices.ContainsFunc(hypervisors, func(name string) bool { return strings.Contains(names, name) })
}
