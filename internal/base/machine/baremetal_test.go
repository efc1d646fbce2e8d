package machine

import (
	"testing"

	"github.com/klauspost/cpuid/v2"
)

func TestAMachineIsBareMetalOnlyIfEverySourceAgrees(t *testing.T) {
	var x86, guest, arm cpuid.CPUInfo
	x86.Enable(cpuid.SSE2)
	guest.Enable(cpuid.SSE2, cpuid.HYPERVISOR)
	arm.Enable(cpuid.ASIMD)
	for _, c := range []struct {
		name                        string
		cpu                         *cpuid.CPUInfo
		vendor, product, hypervisor string
		want                        bool
	}{
		{"a server", &x86, "Dell Inc.", "PowerEdge R760", "", true},
		{"a cloud's bare metal", &x86, "Amazon EC2", "i4i.metal", "", true},
		{"a cloud's guest", &guest, "Amazon EC2", "i4i.large", "", false},
		{"a guest with its host's firmware names", &guest, "Dell Inc.", "PowerEdge R760", "", false},
		{"a guest whose flag is hidden", &x86, "QEMU", "Standard PC (Q35 + ICH9, 2009)", "", false},
		{"the same on Hyper-V", &x86, "Microsoft Corporation", "Virtual Machine", "", false},
		{"a paravirtualized guest", &x86, "Dell Inc.", "PowerEdge R760", "xen", false},
		{"a sandbox without the firmware's names", &x86, "", "", "", false},
		{"arm64, which has no flag", &arm, "Amazon EC2", "m7g.large", "", false},
	} {
		root := files{"sys/class/dmi/id/sys_vendor": c.vendor, "sys/class/dmi/id/product_name": c.product, "sys/hypervisor/type": c.hypervisor}
		if got := isBareMetal(c.cpu, root.fs()); got != c.want {
			t.Errorf("%s: bare metal is %t, want %t", c.name, got, c.want)
		}
	}
}
