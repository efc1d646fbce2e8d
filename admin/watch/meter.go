package watch

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
)

const redrawInterval = 200 * time.Millisecond

// Meter shows the progress of work that the command itself waits for. Short work shows nothing.
type Meter struct {
	display      *Display
	began, shown time.Time
}

// Meter starts a meter. Close it before printing anything else.
func (d *Display) Meter() *Meter { return &Meter{d, time.Now(), time.Now()} }

// Bytes shows a share of the work from 0 to 1, and a byte count with its rate.
func (m *Meter) Bytes(share float64, n int64) {
	m.show(share, func(seconds float64) string {
		return fmt.Sprintf("%s, %s/s", humanize.IBytes(uint64(n)), humanize.IBytes(uint64(float64(n)/seconds)))
	})
}

// Items shows a share of the work from 0 to 1, and a count with its rate.
func (m *Meter) Items(share float64, n int64, noun string) {
	m.show(share, func(seconds float64) string { return fmt.Sprintf("%d %s, %.0f/s", n, noun, float64(n)/seconds) })
}

// Text shows a share of the work from 0 to 1, or none if it is negative, and any text.
func (m *Meter) Text(share float64, text string) {
	m.show(share, func(float64) string { return text })
}

func (m *Meter) show(share float64, amount func(seconds float64) string) {
	if since := time.Since(m.shown); since < redrawInterval || (m.display.terminal == nil && since < lineInterval) {
		return
	}
	m.shown, share = time.Now(), min(share, 0.99)
	took := m.shown.Sub(m.began)
	text := amount(took.Seconds())
	if share >= 0 {
		text = fmt.Sprintf("%2.0f%% %s", 100*share, text)
	}
	if share >= 0.01 {
		text += ", ETA " + time.Duration(float64(took)*(1-share)/share).Round(time.Second).String()
	}
	if m.display.terminal != nil {
		m.display.draw(share >= 0, share, text)
	} else {
		fmt.Fprintln(m.display.out, text)
	}
}

// Close removes the bar. The meter may be used again.
func (m *Meter) Close() { m.display.clear() }
