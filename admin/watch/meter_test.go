package watch

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAMeterShowsRateAndETAOnlyForLongWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		m := NewDisplay(&out, "", false).Meter()
		m.Bytes(0.1, 1)
		<-time.After(lineInterval)
		m.Bytes(0.25, 20<<20)
		m.Bytes(0.26, 21<<20)
		<-time.After(lineInterval)
		m.Items(0, 100, "checked")
		if want := "25% 20 MiB, 2.0 MiB/s, ETA 30s\n 0% 100 checked, 5/s\n"; out.String() != want {
			t.Errorf("got %q, want %q", out.String(), want)
		}
	})
}
