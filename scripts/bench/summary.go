package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Dimensions of the summary, in pixels.
const (
	summaryLabelWidth = 450
	summaryBarsWidth  = 340
	summaryRowHeight  = 20
)

// summaryRow is a ratio from bench.json or from bench-s3rdma.json. Only the latter has titles.
type summaryRow struct {
	ratio
	Title string `json:"title"`
}

func (r summaryRow) label() string {
	switch {
	case r.Title != "":
		return r.Title
	case r.TLS == "off":
		return r.title() + ", plaintext shards"
	case r.Against == storePeer && !r.HTTPS:
		return r.title() + ", TLS shards only in objstore"
	}
	return r.title() + ", TLS shards"
}

// writeSummary draws the ratios of several runs as one chart, dir/summary.svg.
func writeSummary(files []string, dir string) error {
	rows := map[string][]summaryRow{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		var results struct{ Ratios []summaryRow }
		if err := json.Unmarshal(text, &results); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		if len(results.Ratios) == 0 {
			return fmt.Errorf("%s has no ratios; measure with a baseline or a peer", file)
		}
		for _, r := range results.Ratios {
			rows[r.Against] = append(rows[r.Against], r)
		}
	}
	var b strings.Builder
	height := writeSection(&b, 0, "Server CPU time ÷ baseline (lower is better)", rows[storeBaseline], func(r summaryRow) float64 { return r.CPU })
	height = writeSection(&b, height, "Throughput ÷ MinIO (higher is better)", rows[storePeer], func(r summaryRow) float64 { return r.Throughput })
	svg := fmt.Sprintf(svgHead, summaryLabelWidth+summaryBarsWidth+valueWidth, height, textColor) +
		"<title>Server CPU time and throughput of objstore, as ratios</title>\n" + b.String() + "</svg>\n"
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "summary.svg"), []byte(svg), 0o644)
}

// writeSection draws one bar per row and a line at 1.0, from top down. It returns its lower edge.
func writeSection(b *strings.Builder, top int, title string, rows []summaryRow, value func(summaryRow) float64) int {
	if len(rows) == 0 {
		return top
	}
	longest := 1.0
	for _, r := range rows {
		longest = max(longest, value(r))
	}
	pixels := func(v float64) int { return int(v/longest*summaryBarsWidth + 0.5) }
	writeText(b, summaryLabelWidth, top+20, `font-weight="bold"`, title)
	one, y := summaryLabelWidth+pixels(1), top+36
	for _, r := range rows {
		color := plaintextColor
		if r.TLS == "on" {
			color = tlsColor
		}
		writeText(b, summaryLabelWidth-10, y+barHeight-2, `text-anchor="end"`, r.label())
		writeBar(b, summaryLabelWidth, y, pixels(value(r)), color)
		writeValue(b, summaryLabelWidth+pixels(value(r)), y, one, value(r), r.Valid)
		y += summaryRowHeight
	}
	writeLineAtOne(b, one, top+30, y, rows[0].Against)
	return y + 30
}
