package blob

import (
	"math"
	"time"
)

const (
	// SlowRate is the least that background work expects of a drive and its node, in bytes per second.
	SlowRate = 8 << 20
	// LagFactor is how many times longer than its peers a drive must take to be avoided.
	LagFactor = 4

	lagFloor  = 100 * time.Millisecond // expected of any call, beside the time for its bytes
	lagProbe  = 20                     // a sample is current for this many times its own duration
	lagMemory = 5 * time.Minute        // and serves for comparison for this long
)

// lagSample is a drive's last successful call for background work.
//
// A drive that takes a second for each read trips no deadline, but a rebuild that uses it crawls.
// The lag of a call is its duration divided by what SlowRate allows. An avoided drive gets no
// calls that could clear its name, so samples expire. The next read is then a probe, and probes
// take about one part in lagProbe of the time. Client requests neither add samples nor use them.
type lagSample struct {
	lag  float64
	took time.Duration
	at   time.Time
}

// RecordLag records a background call that has just delivered n bytes. A prompt call without bytes
// is ignored, because it may not have touched the device.
func (h *Health) RecordLag(n int, took time.Duration) {
	lag := took.Seconds() / (lagFloor.Seconds() + float64(n)/SlowRate)
	if n == 0 && lag <= LagFactor {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.lag = lagSample{lag: lag, took: took, at: time.Now()}
}

// Lag returns the lag of the drive's last call: 0 if unknown, and infinite if the drive is set
// aside. Only a current value is a reason to avoid the drive.
func (t *Target) Lag(now time.Time) (lag float64, current bool) {
	if t.Slow {
		return math.Inf(1), true
	}
	t.Health.mu.Lock()
	defer t.Health.mu.Unlock()
	s := t.Health.mu.lag
	age := now.Sub(s.at)
	if age > lagMemory {
		return 0, false
	}
	return s.lag, age < lagProbe*s.took
}

// Lags reports whether the drive's current lag exceeds limit.
func (t *Target) Lags(now time.Time, limit float64) bool {
	lag, current := t.Lag(now)
	return current && lag > limit
}
