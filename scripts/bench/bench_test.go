package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/internal/test/benchprobe"
)

func TestProcFilesAreRead(t *testing.T) {
	if got, err := parseStatus("VmPeak:\t  9 kB\nVmHWM:\t    2048 kB\n"); err != nil || got != 2<<20 {
		t.Errorf("peak %v, %v", got, err)
	}
	if _, err := parseStatus("Name: x\n"); err == nil {
		t.Error("a status without VmHWM was accepted")
	}
	if cpu, err := benchprobe.CPUSeconds(os.Getpid()); err != nil || cpu <= 0 {
		t.Errorf("own CPU %v, %v", cpu, err)
	}
	if peak, err := peakBytes(os.Getpid()); err != nil || peak < 1<<20 {
		t.Errorf("own peak %v, %v", peak, err)
	}
}

func TestTheReportHasTheMedianOfEachCell(t *testing.T) {
	o, err := parseFlags([]string{"-sizes", "4KiB", "-concurrency", "8", "-tls", "off"})
	if err != nil {
		t.Fatal(err)
	}
	if n := len(slices.Concat(o.groups()...)); n != 5 {
		t.Fatalf("%d cells", n)
	}
	plan := o.plan()[:1]
	cells := plan[0][0].cells
	r := newReport(o)
	for i, ops := range []int64{100, 300, 200} {
		cells[0].runs = append(cells[0].runs, sample{Ops: ops, Bytes: ops << 12, Seconds: 1, ServerCPU: 0.1, PeakNode: int64(i+1) << 20})
	}
	r.summarize(plan, []driveSpeed{{1, 1}})
	if c := r.Cells[0]; c.OpsPerS != 200 || c.CPUMSPerOp != 0.5 || c.PeakNodeByte != 3<<20 || c.SpreadPct != 100 {
		t.Errorf("row %+v", c)
	}
	dir := t.TempDir()
	if err := r.write(dir); err != nil {
		t.Fatal(err)
	}
	var back report
	b, _ := os.ReadFile(filepath.Join(dir, "bench.json"))
	if err := json.Unmarshal(b, &back); err != nil || len(back.Cells) != 1 {
		t.Errorf("bench.json: %v", err)
	}
	if md, _ := os.ReadFile(filepath.Join(dir, "bench.md")); !strings.Contains(string(md), "| off | put | 4KiB | 8 | 200 |") {
		t.Errorf("bench.md: %s", md)
	}
}

func TestBadFlagsAreRefused(t *testing.T) {
	for _, args := range [][]string{{"-sizes", "4x"}, {"-concurrency", "0"}, {"-runs", "0"}, {"-nope"}} {
		if _, err := parseFlags(args); err == nil {
			t.Errorf("%q: accepted", args)
		}
	}
}
