package cli

import (
	"fmt"
	"strings"
	"testing"

	"objstore/internal/config"
)

func TestHugePagesAreAdvisedForThePoolThatANodeDerives(t *testing.T) {
	server := config.Machine{MemoryBytes: 512 << 30, MemlockBytes: config.Unlimited, Cores: 64, Drives: 24, Links: []config.Link{{Mbps: 400_000}}}
	node := config.Default()
	node.RDMAInternode = true
	want := fmt.Sprintf("echo %d > /sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages", node.Derive(server).RDMAPoolBytes/(2<<20))

	var out strings.Builder
	c := New(Env{Out: &out, Err: &out, System: testSystem(true), Machine: func(drives int) (config.Machine, error) {
		shell := server
		shell.Drives, shell.MemlockBytes = drives, 8<<20
		return shell, nil
	}})
	c.SetArgs([]string{"host"})
	if err := c.ExecuteContext(t.Context()); err == nil || !strings.Contains(out.String(), want) {
		t.Errorf("%v; want %q in:\n%s", err, want, out.String())
	}
}
