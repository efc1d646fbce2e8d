package dc

import (
	"testing"

	"objstore/internal/test/testwait"
)

func TestAPortPinsNothingWhileDownAndOnlyStagingAfterItsSelfTest(t *testing.T) {
	faults(t, "down any 0 -1")
	f := openFabric(t, Config{})
	if got := f.lib.Stats(); got.PinnedBytes != 0 {
		t.Errorf("while the port is down: %+v", got)
	}
	faults(t)
	testwait.Until(t, "the port to serve", func() bool { return f.Stats().Rails[0].Up && f.pooled() })
	if got := f.lib.Stats(); got.Devices != 1 || got.MRs != 1 || int(got.QPs) != f.cfg.Initiators {
		t.Errorf("%+v, expected no target and no test buffer", got)
	}
}
