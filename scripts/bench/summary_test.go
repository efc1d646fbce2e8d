package main

import (
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestTheSummaryDrawsCPUAgainstTheBaselineAndThroughputAgainstThePeer(t *testing.T) {
	dir := t.TempDir()
	rdma := filepath.Join(dir, "rdma.json")
	text := `{"ratios": [{"title": "RDMA GET", "against": "baseline", "server_cpu": 0.5, "valid": true}]}`
	if err := errors.Join(os.WriteFile(rdma, []byte(text), 0o600), exampleReport(t, 0).write(dir)); err != nil {
		t.Fatal(err)
	}
	if err := writeSummary([]string{rdma, filepath.Join(dir, "bench.json")}, dir); err != nil {
		t.Fatal(err)
	}
	var svg struct {
		Texts []string `xml:"text"`
	}
	chart, err := os.ReadFile(filepath.Join(dir, "summary.svg"))
	if err := errors.Join(err, xml.Unmarshal(chart, &svg)); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"Server CPU time ÷ baseline (lower is better)", "RDMA GET", "0.50",
		"PUT 1 MiB × 8, plaintext shards", "0.25", "PUT 1 MiB × 8, TLS shards", "2.00", "1.0 = baseline",
		"Throughput ÷ MinIO (higher is better)",
		"PUT 1 MiB × 8, plaintext shards", "2.00", "PUT 1 MiB × 8, TLS shards only in objstore", "1.50", "1.0 = MinIO",
	}
	if !slices.Equal(svg.Texts, want) {
		t.Errorf("got %q", svg.Texts)
	}
}
