package fabric

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestANodeStartsOnlyWhenEveryFAILIsAcceptedByName(t *testing.T) {
	const pause, s3 = "qos.pause@host1/ens1f0np0", "qos.s3-class@host1/ens1f0np0"
	for _, c := range []struct {
		accept         []string
		blocker, usage string
	}{
		{accept: []string{pause, s3}},
		{accept: []string{pause, s3, "qos.ets@host2"}, usage: "nothing left to accept"},
		{accept: []string{pause}, blocker: "qos.s3-class"},
		{accept: []string{s3, "qos.pause"}, blocker: "qos.pause", usage: "name the finding: " + pause},
		{accept: []string{s3, "qos.pause@host2/ens1f0np0"}, blocker: "qos.pause", usage: "did you mean " + pause},
		{accept: []string{s3, "qos.pause@host1"}, blocker: "qos.pause", usage: "did you mean " + pause},
	} {
		f, dir := edited(t, "mlx5", "ens1f0np0 pause rx=on", ""), t.TempDir()
		f.environ, f.opt.Accept = []string{"OBJ_S3_RDMA_TRAFFIC_CLASS=0"}, c.accept
		r := JudgeHost(f.host(t.Context()), f.opt)
		if err := errors.Join(r.AcceptErrors()...); (err == nil) != (c.usage == "") || !strings.Contains(fmt.Sprint(err), c.usage) {
			t.Errorf("%v: %v; want %q", c.accept, err, c.usage)
		}
		if err := Keep(dir, r); err != nil {
			t.Fatal(err)
		}
		kept, err := f.system().LastResult(t.Context(), dir)
		if err != nil {
			t.Fatal(err)
		}
		warnings, err := kept.Start(false)
		if c.blocker != "" {
			if text := fmt.Sprint(err); !strings.Contains(text, c.blocker) || strings.Count(text, "qos.") != 1 {
				t.Errorf("%v: %v; want a refusal for %s alone", c.accept, err, c.blocker)
			}
		} else if err != nil || !strings.Contains(fmt.Sprint(warnings), "accepted FAIL: qos.pause on host1") {
			t.Errorf("%v: %q, %v; want a start that names the accepted FAIL", c.accept, warnings, err)
		}
	}
}

func TestAResultOfTheReleasedVersionKeepsItsMeaning(t *testing.T) {
	kept, err := edited(t, "mlx5", "", "sys/class/infiniband x").system().LastResult(t.Context(), "testdata/released")
	if err != nil || !kept.Found || len(kept.Drift) > 0 {
		t.Fatalf("%+v, %v", kept, err)
	}
	// The file lists device.present as accepted, which does not cover its FAIL.
	if _, err := kept.Start(false); !strings.Contains(fmt.Sprint(err), "device.present") {
		t.Errorf("start: %v", err)
	}
	if text := table(t, kept.Report, false); !strings.Contains(text, "accepted WARN  L2 memory.huge-pages") {
		t.Errorf("the accepted WARN is missing:\n%s", text)
	}
}

func FuzzParseAccept(f *testing.F) {
	f.Add("h1:9010", "h1 to h2")
	f.Add("$(reboot)", "a,b@c")
	f.Fuzz(func(t *testing.T, host, subject string) {
		name := Result{Check: "active.loss", Host: "h" + host, Subject: subject}.Name()
		if got, err := ParseAccept(name); err != nil || got != name || strings.ContainsAny(name, " ,;$`'\"") {
			t.Errorf("%q parses as %q, %v", name, got, err)
		}
		if got, err := ParseAccept(host); err == nil && got != shellWord(got) {
			t.Errorf("%q parses as %q", host, got)
		}
	})
}
