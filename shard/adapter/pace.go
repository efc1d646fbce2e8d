package adapter

import (
	"cmp"
	"time"

	"objstore/internal/base/retry"
)

// Limits of the pauses before a device that failed is opened again.
const (
	FirstPause = 2 * time.Second
	MaxPause   = time.Minute // the pause doubles up to this
	Steady     = time.Minute // a device that has served for this long begins with FirstPause again
)

// Pace says how long to wait before the next try to open a device. The pause doubles with each try, also over devices that
// open and fail again at once. The zero Pace is ready; one goroutine owns it.
type Pace struct {
	First time.Duration // the first pause; 0 is FirstPause

	pause  time.Duration
	opened time.Time // zero while the device is closed
}

// Opened is told when the device has been opened.
func (p *Pace) Opened(now time.Time) { p.opened = now }

// Next is the pause before the next try.
func (p *Pace) Next(now time.Time) time.Duration {
	if !p.opened.IsZero() && now.Sub(p.opened) >= Steady {
		p.pause = 0
	}
	p.opened = time.Time{}
	p.pause = retry.Next(p.pause, cmp.Or(p.First, FirstPause), MaxPause)
	return p.pause
}
