package table

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

func TestAdminInfoShowsTheKeptResult(t *testing.T) {
	r := someRDMA()
	r.Check = &admin.KeptCheck{Verdict: "PASS", Mode: "cluster", Taken: time.Date(2026, 3, 4, 5, 6, 0, 0, time.UTC), AgeSeconds: 3 * 86400, Drift: []string{"x"}}
	for _, want := range []string{"pfc-check (cluster) reported PASS on 2026-03-04 05:06 UTC, 3 days ago; 1 change since", "pfc-check (cluster) reported PASS on 2026-03-04 05:06 UTC, 1 hour ago; nothing has changed since"} {
		var b bytes.Buffer
		if err := Info(&b, &admin.Info{RDMA: []admin.RDMAInfo{r}}); err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("the table lacks %q (%v):\n%s", want, err, b.String())
		}
		r.Check.AgeSeconds, r.Check.Drift = 3700, nil
	}
}
