package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/internal/loadgen"
)

func mustParse(t *testing.T, args string) *options {
	t.Helper()
	o, err := parseFlags(strings.Fields(args))
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// exampleReport has one run of PUT 1 MiB × 8 for each store and TLS setting.
func exampleReport(t *testing.T, peerErrors int64) *report {
	t.Helper()
	o := mustParse(t, "-peer p -baseline b -ops put -sizes 1MiB -concurrency 8")
	runs := map[string]sample{
		"objstore off": {Ops: 400, ServerCPU: 1, DriveWritten: 800 << 20, PeakNode: 100 << 20},
		"objstore on":  {Ops: 300, ServerCPU: 1.5, DriveWritten: 600 << 20, PeakNode: 120 << 20},
		"baseline off": {Ops: 100, ServerCPU: 1},
		"baseline on":  {Ops: 600, ServerCPU: 1.5},
		"MinIO off":    {Ops: 200, ServerCPU: 2, PeakNode: 900 << 20, Errors: peerErrors},
	}
	plan := o.plan()
	for _, s := range plan[0] {
		run := runs[s.store+" "+s.tls]
		run.Seconds, run.Bytes = 2, run.Ops<<20
		s.cells[0].runs = []sample{run}
	}
	r := newReport(o)
	r.summarize(plan, []driveSpeed{{100, 1000}, {900, 1000}, {500, 1000}})
	return r
}

func TestRatiosPairTheRightRows(t *testing.T) {
	md := exampleReport(t, 0).markdown()
	_, peer, _ := strings.Cut(md, "## objstore ÷ MinIO")
	peer, baseline, _ := strings.Cut(peer, "## objstore ÷ baseline")
	if want := "| PUT 1 MiB × 8 | 2.00 | 0.25 | 1.50 | 0.50 | 80 % | 120 |"; !strings.Contains(peer, want) {
		t.Errorf("the peer's table lacks %q:\n%s", want, md)
	}
	if want := "| PUT 1 MiB × 8 | 4.00 | 0.25 | 0.50 | 2.00 |"; !strings.Contains(baseline, want) {
		t.Errorf("the baseline's table lacks %q:\n%s", want, md)
	}
}

func TestRoundsAreComparedInPairs(t *testing.T) {
	o := mustParse(t, "-baseline b -ops put -sizes 1MiB -concurrency 8 -tls on")
	plan, r := o.plan(), newReport(o)
	for _, drift := range []float64{1, 3, 2} {
		for i, cpu := range []float64{1.1, 1} {
			c := plan[0][i].cells[0]
			c.runs = append(c.runs, sample{Ops: 1000, Seconds: 1, ServerCPU: cpu * drift})
		}
	}
	r.summarize(plan, []driveSpeed{{1, 1}})
	if md, want := r.comparisons(), "| on | 2000 | 200 | 10.0 % | 1.100 (1.100 to 1.100) |"; !strings.Contains(md, want) {
		t.Errorf("the table lacks %q:\n%s", want, md)
	}
}

func TestARunWithErrorsGetsNoRatio(t *testing.T) {
	r := exampleReport(t, 1)
	if md := r.comparisons(); !strings.Contains(md, "× 8 | invalid | invalid | invalid | invalid |") {
		t.Errorf("table:\n%s", md)
	}
	if svg := r.compared()[0].chart(); strings.Count(svg, ">invalid<") != 4 {
		t.Errorf("chart:\n%s", svg)
	}
}

func TestBarsAreScaledToTheLineAtOne(t *testing.T) {
	var svg struct {
		Bars []struct {
			X     int `xml:"x,attr"`
			Y     int `xml:"y,attr"`
			Width int `xml:"width,attr"`
		} `xml:"rect"`
		Lines []struct {
			X int `xml:"x1,attr"`
		} `xml:"line"`
	}
	if err := xml.Unmarshal([]byte(exampleReport(t, 0).compared()[0].chart()), &svg); err != nil {
		t.Fatal(err)
	}
	var got []float64
	for _, bar := range svg.Bars {
		if bar.Y >= headHeight { // below the legend
			one := svg.Lines[(bar.X-labelWidth)/panelWidth].X
			got = append(got, float64(bar.Width)/float64(one-bar.X))
		}
	}
	if want := []float64{2, 1.5, 0.25, 0.5}; !slices.Equal(got, want) {
		t.Errorf("bar lengths %v, want %v", got, want)
	}
}

func TestAReportWithoutRatiosRemovesTheOldChart(t *testing.T) {
	r, dir := exampleReport(t, 0), t.TempDir()
	for _, want := range []bool{true, false, false} {
		if err := r.write(dir); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(dir, "bench.svg")); (err == nil) != want {
			t.Errorf("want a chart: %t; stat: %v", want, err)
		}
		r.Ratios = nil
	}
}

func TestTheLargePresetListsItsWorkloads(t *testing.T) {
	var got []string
	for _, sessions := range mustParse(t, "-preset large -peer p").plan() {
		want := 3
		if sessions[0].cells[0].Nodes == 1 {
			want = 2 // TLS between nodes does not apply
		}
		if len(sessions) != want {
			t.Errorf("%s: %d sessions, want %d", sessions[0].cells[0].title(), len(sessions), want)
		}
		for _, c := range sessions[0].cells {
			got = append(got, c.title())
		}
	}
	want := []string{
		"PUT 64 MiB × 8", "PUT 64 MiB × 1",
		"GET 64 MiB × 8, warm", "GET 64 MiB × 1, warm", "GET 64 MiB × 8, warm, one gateway",
		"GET 64 MiB × 8, cold", "GET 64 MiB × 1, cold",
		"PUT 1 MiB × 8",
		"GET 64 MiB × 8, warm, one node with 1 drive", "GET 64 MiB × 8, cold, one node with 1 drive",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestPassesOfARunAddUp(t *testing.T) {
	var s sample
	pass := loadgen.Result{Ops: 16, Bytes: 1 << 30, DurationS: 2, MiBPerS: 9999}
	s.add(pass, usage{servers: 10}, usage{servers: 11, read: 1 << 30})
	s.add(pass, usage{servers: 20, read: 1 << 30}, usage{servers: 22, read: 2 << 30})
	c := cell{workload: workload{Op: opColdGet}, runs: []sample{s}}
	if r := c.row("off"); r.MiBPerS != 512 || r.CPUSPerGiB != 1.5 || r.DriveRead != 512 {
		t.Errorf("row %+v", r)
	}
}

func TestContradictoryFlagsAreRefused(t *testing.T) {
	for _, args := range []string{"-preset large -sizes 1MiB", "-preset small", "-layouts 2x2", "-ops put get", "-preset parallel -tls on", "-preset large -https", "-preset rebuild -reuse", "-sse on"} {
		if _, err := parseFlags(strings.Fields(args)); err == nil {
			t.Errorf("%s: accepted", args)
		}
	}
}
