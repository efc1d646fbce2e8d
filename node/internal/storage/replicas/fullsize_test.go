package replicas

import (
	"runtime"
	"testing"

	"objstore/internal/config"
	"objstore/metadata/host"
)

func TestTheMetadataLimitsOfAFullSizeNode(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(64))
	s := config.Default().Derive(config.Machine{MemoryBytes: 512 << 30, MemlockBytes: config.Unlimited,
		Cores: 64, Drives: 12, Links: []config.Link{{Mbps: 400_000}, {Mbps: 400_000}}})
	limits := hostLimits(s, 12, 1<<20)
	want := host.Limits{LogKeepEntries: 8_000_000, LogKeepBytes: 4 << 30, BlockCache: 512 << 20,
		EntryCache: 256 << 20, OpenTables: 5461, LogMemTable: 64 << 20, StateMemTable: 32 << 20, Compactions: 8}
	if got := fitToDrive(limits, s, 30e12, 1<<30); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := fitToDrive(limits, s, 100e9, 1<<30).LogKeepBytes; got != 1<<30 {
		t.Errorf("a small drive keeps %d bytes of a log", got)
	}
}
