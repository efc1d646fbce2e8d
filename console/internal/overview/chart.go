package overview

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"objstore/admin"
)

// chart is a plot over time. Coordinates are percentages of the plot, from its top left corner.
type chart struct {
	ID, Title string
	Lines     []line
	Values    []tick
	Times     []tick
	Shaded    []band
	Idle      string // shown instead of lines that have nothing to show
}

type line struct {
	Name, Class string
	Current     string
	// SVG path data. Dots marks the current value, and the values that have no neighbour.
	Path, Area, Dots string
}

type tick struct {
	At    float64
	Label string
}

type band struct{ From, Width float64 }

// series says what a line shows. The value is NaN where there is none.
type series struct {
	name, class string
	value       func(admin.TrafficSample) float64
	filled      bool
}

// scale describes a quantity.
type scale struct {
	units  []unit  // ascending
	least  float64 // the axis reaches at least this value, so that noise stays flat
	format func(float64) string
}

type unit struct {
	size   float64
	suffix string
}

// timeline is the horizontal axis that all charts share.
type timeline struct {
	samples      []admin.TrafficSample
	end          time.Time
	period, tick time.Duration
}

// newTimeline picks the shortest period that holds the samples, of which there must be at least one.
func newTimeline(samples []admin.TrafficSample) timeline {
	t := timeline{samples: samples, end: samples[len(samples)-1].Time}
	switch covered := t.end.Sub(samples[0].Time); {
	case covered <= time.Minute:
		t.period, t.tick = time.Minute, 15*time.Second
	case covered <= 2*time.Minute:
		t.period, t.tick = 2*time.Minute, 30*time.Second
	default:
		t.period, t.tick = (covered + time.Minute - 1).Truncate(time.Minute), time.Minute
	}
	return t
}

func (t timeline) x(at time.Time) float64 {
	return round(100 - 100*float64(t.end.Sub(at))/float64(t.period))
}

func round(percent float64) float64 { return math.Round(100*percent) / 100 }

func (t timeline) ticks() []tick {
	const margin = 4 // for half a label
	layout := time.TimeOnly
	if t.tick >= time.Minute {
		layout = "15:04"
	}
	var ticks []tick
	for at := t.end.Truncate(t.tick); t.x(at) >= margin; at = at.Add(-t.tick) {
		if t.x(at) <= 100-margin {
			ticks = append(ticks, tick{t.x(at), at.UTC().Format(layout)})
		}
	}
	slices.Reverse(ticks)
	return ticks
}

// bands returns the stretches whose samples have fewer than nodes nodes.
func (t timeline) bands(nodes int) []band {
	var bands []band
	for i := 0; i < len(t.samples); i++ {
		first := i
		for i < len(t.samples) && t.samples[i].Nodes < nodes {
			i++
		}
		if i > first {
			from := t.x(t.samples[first].Time)
			bands = append(bands, band{from, round(t.x(t.samples[min(i, len(t.samples)-1)].Time) - from)})
		}
	}
	return bands
}

func (t timeline) chart(id, title, idle string, s scale, all ...series) chart {
	values, peak := make([][]float64, len(all)), 0.0
	for i, one := range all {
		for _, sample := range t.samples {
			v := math.NaN()
			if sample.Nodes > 0 {
				v = one.value(sample)
			}
			values[i] = append(values[i], v)
			if v > peak {
				peak = v
			}
		}
	}
	c := chart{ID: id, Title: title, Times: t.ticks()}
	var top float64
	c.Values, top = s.axis(peak)
	if peak == 0 {
		c.Idle = idle
	}
	for i, one := range all {
		l := line{Name: one.name, Class: one.class, Current: "–"}
		if last := values[i][len(t.samples)-1]; !math.IsNaN(last) {
			l.Current = s.format(last)
		}
		if slices.ContainsFunc(values[i], func(v float64) bool { return v > 0 }) {
			l.Path, l.Area, l.Dots = t.trace(values[i], top)
		}
		if !one.filled {
			l.Area = ""
		}
		c.Lines = append(c.Lines, l)
	}
	return c
}

// trace returns the line through the values and the area below it. Both have gaps where a value is NaN.
func (t timeline) trace(values []float64, top float64) (path, area, dots string) {
	var paths, areas, marks strings.Builder
	for i := 0; i < len(values); i++ {
		first := i
		var points []string
		for ; i < len(values) && !math.IsNaN(values[i]); i++ {
			points = append(points, fmt.Sprintf("%g,%g", t.x(t.samples[i].Time), round(100-100*values[i]/top)))
		}
		if len(points) > 1 {
			run := "M" + strings.Join(points, " ")
			paths.WriteString(run)
			fmt.Fprintf(&areas, "%sV100H%gZ", run, t.x(t.samples[first].Time))
		}
		if len(points) == 1 || (len(points) > 1 && i == len(values)) {
			fmt.Fprintf(&marks, "M%sh0", points[len(points)-1])
		}
	}
	return paths.String(), areas.String(), marks.String()
}

// axis returns round ticks from 0 to top, which is at least peak. Their step is 1, 2 or 5 times a power of ten.
func (s scale) axis(peak float64) (ticks []tick, top float64) {
	const mostSteps = 4
	peak = max(peak, s.least)
	u := s.units[0]
	for _, larger := range s.units {
		if peak >= larger.size {
			u = larger
		}
	}
	peak /= u.size
	power := math.Pow(10, math.Floor(math.Log10(peak/mostSteps)))
	step := 10 * power
	for _, factor := range []float64{5, 2, 1} {
		if factor*power*mostSteps >= peak {
			step = factor * power
		}
	}
	steps := math.Ceil(peak / step)
	ticks = []tick{{100, "0"}}
	for i := 1.0; i <= steps; i++ {
		ticks = append(ticks, tick{round(100 - 100*i/steps), humanize.Commaf(round(i*step)) + u.suffix})
	}
	return ticks, steps * step * u.size
}
