package double

import (
	"slices"
	"testing"

	"objstore/internal/base/machine"
	"objstore/internal/config"
)

func TestSysfsShowsRateAndLinkLayer(t *testing.T) {
	Need(t)
	links := must(machine.Read(1))(t).Links
	for _, want := range []config.Link{{Device: "dual", Port: 1, Mbps: 400_000}, {Device: "ib0", Port: 1, Mbps: 100_000, InfiniBand: true}} {
		if !slices.Contains(links, want) {
			t.Errorf("%v is not among %v", want, links)
		}
	}
}
