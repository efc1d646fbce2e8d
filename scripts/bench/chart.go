package main

import (
	"fmt"
	"html"
	"strings"
)

// Dimensions of the chart, in pixels.
const (
	labelWidth = 310
	panelWidth = 290
	valueWidth = 50 // of the panel, reserved for the value after the longest bar
	headHeight = 76
	rowHeight  = 38
	barHeight  = 13
)

// The background is transparent, so the colors are mid-tones that are readable on white and on black.
const (
	textColor      = "#777d85"
	plaintextColor = "#2f81d8"
	tlsColor       = "#d9730d"
)

// svgHead is a format for the width, the height and the text color.
const svgHead = `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img" font-family="sans-serif" font-size="12" fill="%s">` + "\n"

// chart draws the ratios as SVG: throughput on the left, CPU time on the right, each with a line at 1.0.
func (c comparison) chart() string {
	var b strings.Builder
	ws := c.workloads()
	width, height := labelWidth+2*panelWidth, headHeight+len(ws)*rowHeight+24
	fmt.Fprintf(&b, svgHead, width, height, textColor)
	fmt.Fprintf(&b, "<title>Throughput and server CPU time of objstore relative to %s</title>\n", c.against)
	writeText(&b, labelWidth-10, 20, `text-anchor="end" font-weight="bold"`, "objstore ÷ "+c.against)
	writeBar(&b, labelWidth, 9, barHeight, plaintextColor)
	writeText(&b, labelWidth+barHeight+5, 20, "", "plaintext between nodes")
	writeBar(&b, labelWidth+190, 9, barHeight, tlsColor)
	writeText(&b, labelWidth+190+barHeight+5, 20, "", "TLS between nodes (default)")
	for i, w := range ws {
		writeText(&b, labelWidth-10, headHeight+i*rowHeight+barHeight+5, `text-anchor="end"`, w.title())
	}
	c.writePanel(&b, labelWidth, "Throughput (higher is better)", func(r ratio) float64 { return r.Throughput })
	c.writePanel(&b, labelWidth+panelWidth, "Server CPU time (lower is better)", func(r ratio) float64 { return r.CPU })
	b.WriteString("</svg>\n")
	return b.String()
}

func (c comparison) writePanel(b *strings.Builder, left int, title string, value func(ratio) float64) {
	longest := 1.0
	for _, r := range c.ratios {
		longest = max(longest, value(r))
	}
	pixels := func(v float64) int { return int(v/longest*(panelWidth-valueWidth) + 0.5) }
	ws := c.workloads()
	writeText(b, left, headHeight-20, `font-weight="bold"`, title)
	one, bottom := left+pixels(1), headHeight+len(ws)*rowHeight
	for i, w := range ws {
		for j, series := range []struct{ tls, color string }{{"off", plaintextColor}, {"on", tlsColor}} {
			r, ok := c.find(w, series.tls)
			if !ok {
				continue
			}
			y, length := headHeight+i*rowHeight+j*(barHeight+2), pixels(value(r))
			writeBar(b, left, y, length, series.color)
			writeValue(b, left+length, y, one, value(r), r.Valid)
		}
	}
	writeLineAtOne(b, one, headHeight-8, bottom, c.against)
}

func writeBar(b *strings.Builder, x, y, length int, color string) {
	fmt.Fprintf(b, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`+"\n", x, y, length, barHeight, color)
}

func writeText(b *strings.Builder, x, y int, attributes, text string) {
	fmt.Fprintf(b, `<text x="%d" y="%d" %s>%s</text>`+"\n", x, y, attributes, html.EscapeString(text))
}

// writeValue labels the bar that ends at x. one is the position of the line at 1.0.
func writeValue(b *strings.Builder, x, y, one int, value float64, valid bool) {
	label := "invalid"
	if valid {
		label = fmt.Sprintf("%.2f", value)
	}
	if x < one && x > one-34 { // keep the value clear of the line
		x = one
	}
	writeText(b, x+5, y+barHeight-2, "", label)
}

func writeLineAtOne(b *strings.Builder, one, top, bottom int, against string) {
	fmt.Fprintf(b, `<line x1="%d" y1="%d" x2="%[1]d" y2="%[3]d" stroke="%s" stroke-width="1.5"/>`+"\n", one, top, bottom, textColor)
	writeText(b, one, bottom+15, `text-anchor="middle"`, "1.0 = "+against)
}
