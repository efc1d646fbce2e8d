package watch

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/oerr"
)

const (
	lineInterval = 10 * time.Second // between two plain lines
	noteDelay    = 5 * time.Second  // a shorter delay, such as an election, is not worth a line
	maxBarWidth  = 30
	minBarWidth  = 8
	usualWidth   = 80 // of a terminal that reports none
	eraseLine    = "\r\x1b[K"
)

// Display shows progress: as a bar that is redrawn on a terminal, and as a line every few seconds elsewhere.
type Display struct {
	out      io.Writer
	terminal *os.File // nil if out is none

	drawn    bool            // the bar is on the screen
	printed  time.Time       // when the last plain line was
	measured bool            // the last line had figures
	notes    map[string]note // of the last status

	// The moved bytes of a status start again at 0 between two rounds of moves, so the display remembers the total.
	moved, remaining uint64
}

// note is a reason why the work is held up.
type note struct {
	since   time.Time
	printed bool
}

// NewDisplay returns a display. With quiet, it writes only to a terminal. termName is the value of TERM.
func NewDisplay(out io.Writer, termName string, quiet bool) *Display {
	if f := terminal.Screen(out); f != nil && termName != "dumb" {
		return &Display{out: out, terminal: f}
	}
	if quiet {
		out = io.Discard
	}
	return &Display{out: out}
}

func (d *Display) status(r *admin.Rebalance) {
	d.moved = max(r.MovedBytes, d.moved+d.remaining-min(r.RemainingBytes, d.moved+d.remaining))
	d.remaining = r.RemainingBytes
	held := d.note(r.Holds...)
	share, text := 0.0, fmt.Sprintf("%s: %s", r.State, r.Summary)
	if d.moved > 0 {
		share = min(0.99, float64(d.moved)/float64(d.moved+d.remaining))
	}
	measured := r.RemainingMoves() > 0 && (r.State == admin.RebalanceMoving || !held)
	if measured {
		text = fmt.Sprintf("%2.0f%% %s", 100*share, r.Progress(d.moved))
	} else if e := r.Reencoding; e != nil && e.Known && e.RemainingBytes > 0 && r.State == admin.RebalanceMoving {
		measured, share = true, min(0.99, float64(e.DoneBytes)/float64(e.DoneBytes+e.RemainingBytes))
		text = fmt.Sprintf("%2.0f%% %s", 100*share, e.Progress())
	}
	d.show(measured, share, text)
}

// outage shows for how long no node has answered.
func (d *Display) outage(lasted time.Duration, err error) {
	if lasted >= noteDelay {
		d.show(false, 0, fmt.Sprintf("no status for %s; retrying: %s", lasted.Round(time.Second), strings.ReplaceAll(oerr.Message(err), "\n", "; ")))
	}
}

func (d *Display) show(measured bool, share float64, text string) {
	switch {
	case d.terminal != nil:
		d.draw(measured, share, text)
	case measured != d.measured || time.Since(d.printed) >= lineInterval:
		fmt.Fprintln(d.out, text)
		d.printed = time.Now()
	}
	d.measured = measured
}

// draw keeps off the last column: a line that wraps cannot be erased.
func (d *Display) draw(withBar bool, share float64, text string) {
	width, _, err := term.GetSize(int(d.terminal.Fd()))
	if err != nil || width <= 0 {
		width = usualWidth
	}
	const textWidth = 66 // of the longest usual text and the brackets, so that the bar keeps its width
	if cells := min(maxBarWidth, width-1-textWidth); withBar && cells >= minBarWidth {
		full := int(share * float64(cells))
		text = "[" + strings.Repeat("#", full) + strings.Repeat("-", cells-full) + "] " + text
	}
	fmt.Fprintf(d.terminal, "%s%.*s", eraseLine, width-1, terminal.Line(text))
	d.drawn = true
}

// note prints each line once, when it has lasted. It reports whether any has.
func (d *Display) note(lines ...string) (lasted bool) {
	notes := map[string]note{}
	for _, line := range lines {
		n, ok := d.notes[line]
		if !ok {
			n.since = time.Now()
		}
		if !n.printed && time.Since(n.since) >= noteDelay {
			d.clear()
			fmt.Fprintln(d.out, line)
			n.printed = true
		}
		notes[line], lasted = n, lasted || n.printed
	}
	d.notes = notes
	return lasted
}

func (d *Display) clear() {
	if d.drawn {
		fmt.Fprint(d.terminal, eraseLine)
		d.drawn = false
	}
}
