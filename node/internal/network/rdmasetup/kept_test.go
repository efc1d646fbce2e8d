package rdmasetup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/internal/fabric"
)

func TestAKeptCheckThatFailedForbidsRDMAUnlessOverridden(t *testing.T) {
	report := func(v fabric.Verdict) *fabric.Report {
		return &fabric.Report{Schema: 1, Verdict: v, Taken: time.Now(), Results: []fabric.Result{{Check: "pfc.bitmap", Host: "h", Read: "00000000", Verdict: v}}}
	}
	for _, c := range []struct {
		name    string
		keep    *fabric.Report
		junk    bool
		over    bool
		refused bool
		want    string
	}{
		{name: "never checked", want: "never checked"},
		{name: "failed", keep: report(fabric.Fail), refused: true, want: "pfc.bitmap on h"},
		{name: "failed and overridden", keep: report(fabric.Fail), over: true, want: "overridden"},
		{name: "inconclusive", keep: report(fabric.Inconclusive), want: "not proven"},
		{name: "unknown", keep: report(fabric.Unknown), want: "not proven"},
		{name: "unreadable", junk: true, want: "cannot tell"},
	} {
		dir := t.TempDir()
		if c.keep != nil {
			if err := fabric.Keep(dir, c.keep); err != nil {
				t.Fatal(err)
			}
		}
		if c.junk {
			if err := os.WriteFile(filepath.Join(dir, "pfc-check.json"), []byte("{"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		r := readKept(t.Context(), dir, c.over)
		said := strings.Join(r.doubts, "\n")
		if r.refused != nil {
			said = r.refused.Error()
		}
		if (r.refused != nil) != c.refused || !strings.Contains(said, c.want) {
			t.Errorf("%s: refused %v, said %q, expected %v and %q", c.name, r.refused != nil, said, c.refused, c.want)
		}
		n := &RDMA{}
		n.kept.Store(r)
		if k := n.KeptCheck(); (k != nil) != (c.keep != nil) || (k != nil && (k.Verdict != c.keep.Verdict.String() || len(k.Drift) == 0)) {
			t.Errorf("%s: admin info has %+v, expected the verdict and that this host was not the one that was checked", c.name, k)
		}
	}
}
