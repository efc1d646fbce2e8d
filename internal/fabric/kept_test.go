package fabric

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/internal/oerr"
)

func TestTheKeptResultDecidesWhatAServerDoes(t *testing.T) {
	healthy := edited(t, "mlx5", "", "")
	for _, c := range []struct {
		name         string
		kernel, tree string // of the host that was checked
		now          string // kernel lines of the host that starts
		later        time.Duration
		override     bool
		refused      string
		warned       []string
	}{
		{name: "PASS", warned: nil},
		{name: "WARN", tree: "sys/kernel/iommu_groups/31/type = DMA"},
		{name: "FAIL refuses", kernel: "ens1f0np0 pause rx=on tx=on", now: "ens1f0np0 pause rx=on tx=on", refused: "qos.pause on host1 ens1f0np0"},
		{name: "FAIL, overridden", kernel: "ens1f0np0 pause rx=on tx=on", override: true, warned: []string{"overridden"}},
		{name: "UNKNOWN", kernel: "ens1f0np0 lldp none", warned: []string{"UNKNOWN: the fabric is not proven lossless"}},
		{name: "drift", now: "ens1f0np0 pfc cap=8 en=4\nens1f0np0 dscp 26=4", warned: []string{`ens1f0np0 pfc was "3", is "4"`}},
		{name: "old", later: 100 * 24 * time.Hour, warned: []string{"100 days ago"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			r := JudgeHost(edited(t, "mlx5", c.kernel, c.tree).host(t.Context()), DefaultOptions())
			if err := Keep(dir, r); err != nil {
				t.Fatal(err)
			}
			sys := healthy.system()
			if c.now != "" {
				sys = edited(t, "mlx5", c.now, "").system()
			}
			now := sys.Now().Add(c.later)
			sys.Now = func() time.Time { return now }
			k, err := sys.LastResult(t.Context(), dir)
			if err != nil || !k.Found {
				t.Fatalf("%+v, %v", k, err)
			}
			warned, err := k.Start(c.override)
			if c.refused == "" != (err == nil) || err != nil && !strings.Contains(err.Error(), c.refused) {
				t.Errorf("refused: %v, want %q", err, c.refused)
			}
			if len(warned) != len(c.warned) {
				t.Fatalf("warned %q, want %q", warned, c.warned)
			}
			for i, w := range c.warned {
				if !strings.Contains(warned[i], w) {
					t.Errorf("warned %q, want %q", warned[i], w)
				}
			}
		})
	}
}

func TestNoResultWarnsAndABrokenOneIsAnError(t *testing.T) {
	sys := edited(t, "mlx5", "", "").system()
	dir := t.TempDir()
	k, err := sys.LastResult(t.Context(), dir)
	if err != nil || k.Found {
		t.Fatalf("an empty folder: %+v, %v", k, err)
	}
	if warned, err := k.Start(false); err != nil || len(warned) != 1 || !strings.Contains(warned[0], "never checked") {
		t.Errorf("no result: %q, %v", warned, err)
	}
	for _, text := range []string{"", "{}", `{"schema":1}`, `{"schema":2,"verdict":"PASS","taken":"2026-01-01T00:00:00Z"}`, `{"schema":1,"verdict":"GOOD"}`} {
		if err := os.WriteFile(filepath.Join(dir, keptName), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if k, err := sys.LastResult(t.Context(), dir); !oerr.Is(err, oerr.Corrupt) {
			t.Errorf("%q: %+v, %v", text, k, err)
		}
	}
	if _, err := sys.LastResult(t.Context(), filepath.Join(dir, keptName)); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("a file for a folder: %v", err)
	}
}

func TestAHostThatWasNeverCheckedIsDrift(t *testing.T) {
	dir := t.TempDir()
	if err := Keep(dir, JudgeHost(edited(t, "mlx5", "", "").host(t.Context()), DefaultOptions())); err != nil {
		t.Fatal(err)
	}
	sys := edited(t, "mlx5", "", "").system()
	sys.Name = "host2"
	k, err := sys.LastResult(t.Context(), dir)
	if err != nil || len(k.Drift) != 1 || !strings.Contains(k.Drift[0], "host2 was not checked") {
		t.Errorf("%q, %v", k.Drift, err)
	}
}

func FuzzKeptReport(f *testing.F) {
	f.Add([]byte(`{"schema":1,"verdict":"FAIL","taken":"2026-01-01T00:00:00Z","results":[{"verdict":"FAIL"}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := ParseReport(b)
		if err != nil {
			return
		}
		if _, err := (Kept{Found: true, Report: r}).Start(false); (r.Verdict == Fail) != (err != nil) {
			t.Errorf("%s and %v", r.Verdict, err)
		}
	})
}

func TestWhatIsNoRegularFileIsNotReplaced(t *testing.T) {
	dir := t.TempDir()
	link := filepath.Join(dir, "link")
	if err := os.Symlink("/dev/null", link); err != nil {
		t.Fatal(err)
	}
	if err := ReplaceFile(link, func(io.Writer) error { return nil }); err == nil {
		t.Error("a link was replaced")
	}
	if st, err := os.Lstat(link); err != nil || st.Mode()&os.ModeSymlink == 0 {
		t.Errorf("%v, %v", st, err)
	}
}

func TestAnAnswerWithHolesIsNone(t *testing.T) {
	for _, text := range []string{`{"devices":[null]}`, `{"devices":[{"ports":[null]}]}`, `{"devices":[{"ports":[{"netdevs":[null]}]}]}`, `{"devices":[{"ports":[{"netdevs":[{"lower":[null]}]}]}]}`} {
		var h Host
		if err := json.Unmarshal([]byte(text), &h); err != nil || !h.holed() {
			t.Errorf("%s: %v, holed %v", text, err, h.holed())
		}
	}
}

func TestAKeptVerdictIsNoBetterThanItsFindings(t *testing.T) {
	dir := t.TempDir()
	sys := edited(t, "mlx5", "", "").system()
	for _, c := range []struct {
		name    string
		change  func(*Report)
		verdict Verdict
	}{
		{"PASS with a FAIL inside", func(r *Report) { r.Results[0].Verdict = Fail }, Fail},
		{"PASS with a FAIL inside that is accepted", func(r *Report) { r.Results[0].Verdict, r.Results[0].Accepted = Fail, true }, Fail},
		{"PASS with an UNKNOWN that nobody accepted", func(r *Report) { r.Results[0].Verdict, r.Results[0].Accepted = Unknown, true }, Unknown},
		{"PASS of nothing", func(r *Report) { r.Results = nil }, Fail},
		{"FAIL with passes inside", func(r *Report) { r.Verdict = Fail }, Fail},
		{"as it was", func(*Report) {}, Pass},
	} {
		r := JudgeHost(edited(t, "mlx5", "", "").host(t.Context()), DefaultOptions())
		if r.Verdict != Pass {
			t.Fatal(r.Verdict)
		}
		c.change(r)
		if err := Keep(dir, r); err != nil {
			t.Fatal(err)
		}
		k, err := sys.LastResult(t.Context(), dir)
		if err != nil || k.Report.Verdict != c.verdict || k.Report.Exit != c.verdict.ExitStatus() {
			t.Errorf("%s: %+v, %v", c.name, k.Report, err)
			continue
		}
		if _, err := k.Start(false); (err != nil) != (c.verdict == Fail) {
			t.Errorf("%s: started with %v", c.name, err)
		}
	}
}

func TestAResultFromTheFutureSaysThatItsAgeCannotBeTold(t *testing.T) {
	for ahead, warned := range map[time.Duration]bool{10 * time.Minute: false, 2 * keptAhead: true, 1 << 62: true} {
		sys, dir := edited(t, "mlx5", "", "").system(), t.TempDir()
		r := JudgeHost(edited(t, "mlx5", "", "").host(t.Context()), DefaultOptions())
		r.Taken = sys.Now().Add(ahead)
		if err := Keep(dir, r); err != nil {
			t.Fatal(err)
		}
		k, err := sys.LastResult(t.Context(), dir)
		if err != nil {
			t.Fatal(err)
		}
		if said, err := k.Start(false); err != nil || warned != (len(said) == 1 && strings.Contains(said[0], "set the clocks")) {
			t.Errorf("%s ahead: %q, %v", ahead, said, err)
		}
	}
}

func TestAHostWithoutDevicesThatWasCheckedIsNotDrift(t *testing.T) {
	for _, tree := range []string{"sys/class/infiniband x", "sys/class/infiniband/mlx5_0 x"} {
		none, dir := edited(t, "mlx5", "", tree), t.TempDir()
		if err := Keep(dir, JudgeHost(none.host(t.Context()), DefaultOptions())); err != nil {
			t.Fatal(err)
		}
		if k, err := none.system().LastResult(t.Context(), dir); err != nil || len(k.Drift) != 0 {
			t.Errorf("%s: %q, %v", tree, k.Drift, err)
		}
		k, err := edited(t, "mlx5", "", "").system().LastResult(t.Context(), dir)
		if said := strings.Join(k.Drift, "\n"); err != nil || !strings.Contains(said, `devices was "none", is now absent`) || !strings.Contains(said, "mlx5_0 firmware is") {
			t.Errorf("a device came: %q, %v", k.Drift, err)
		}
		w := none.system().Sample(t.Context(), DefaultOptions())
		if r := WatchReport("host1", w, w, w, DefaultOptions()); !has(r, "watch.drift", Pass) {
			t.Errorf("%s:\n%s", tree, table(t, r, true))
		}
	}
}

func TestWhatCouldNotBeReadIsNoValueOfAFact(t *testing.T) {
	facts := edited(t, "mlx5", "", "sys/class/net/ens1f0np0/mtu ! EACCES\nsys/class/infiniband/mlx5_0/fw_ver ! EACCES").host(t.Context()).Facts()
	if facts["ens1f0np0 mtu"] != "(denied)" || facts["mlx5_0 firmware"] != "(denied)" {
		t.Errorf("%q", facts)
	}
}

func TestABrokenResultIsNamedWithoutThisProgramsTypes(t *testing.T) {
	for text, want := range map[string]string{`{"schema":1,"hosts":"a"}`: `read string as "hosts"`, `{"schema":`: "invalid or truncated JSON", `{"schema":1,"results":[{"read":7}]}`: "results"} {
		if _, err := ParseReport([]byte(text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "Go ") || strings.Contains(err.Error(), "fabric.") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
