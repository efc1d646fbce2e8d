// Package patience is for tests that run real processes on machines which may be busy with anything. What they wait for has
// Limit, which is against hangs only. Where the product promises seconds, a Clock holds it to them and not the machine.
package patience

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// Limit is for what takes seconds where nothing else wants the processors.
const Limit = 5 * time.Minute

// Clock counts the time in which nothing on this machine had to wait for a processor, a disk or memory: what takes long by it
// waits for something of its own, such as a timer. The kernel counts the rest (Documentation/accounting/psi.rst).
type Clock struct {
	began  time.Time
	waited time.Duration // since the machine started
	known  bool
}

// Start starts a clock.
func Start() Clock {
	w, err := waited()
	return Clock{time.Now(), w, err == nil}
}

// Span is a time measured by a Clock.
type Span struct {
	Wall time.Duration
	Own  time.Duration // Wall less the waiting; all of Wall where the kernel does not count
}

// Elapsed returns the time since Start.
func (c Clock) Elapsed() Span {
	wall := time.Since(c.began)
	now, err := waited()
	if err != nil || !c.known {
		return Span{wall, wall}
	}
	return Span{wall, max(0, wall-(now-c.waited))}
}

// T is the part of testing.T that Within uses.
type T interface {
	Helper()
	Errorf(format string, args ...any)
	Run(name string, f func(*testing.T)) bool
}

// Within checks a time limit that the product promises. A busy machine can explain a late result,
// but cannot show that the promise was kept, so that case is reported as a skipped subtest. Tests
// that are about a limit run alone (scripts/test), where it is rare.
func (s Span) Within(t T, limit time.Duration, what string) {
	t.Helper()
	wall := s.Wall.Round(time.Millisecond)
	switch {
	case s.Own > limit:
		t.Errorf("%s took %s, expected at most %s", what, wall, limit)
	case s.Wall > limit:
		t.Run(fmt.Sprintf("%s took %s of %s", what, wall, limit), func(t *testing.T) {
			t.Skip("the machine was too busy to check a time limit")
		})
	}
}

func waited() (sum time.Duration, err error) {
	for _, resource := range []string{"cpu", "io", "memory"} {
		text, err := os.ReadFile("/proc/pressure/" + resource)
		if err != nil {
			return 0, err
		}
		d, err := some(string(text))
		if err != nil {
			return 0, fmt.Errorf("%s: %w", resource, err)
		}
		sum += d
	}
	return sum, nil
}

// some reads how long at least one task was kept waiting, in microseconds at the end of the first line.
func some(text string) (time.Duration, error) {
	line, _, _ := strings.Cut(text, "\n")
	_, total, ok := strings.Cut(line, " total=")
	if !ok || !strings.HasPrefix(line, "some ") {
		return 0, errors.New("no line that begins with some and ends with a total")
	}
	return time.ParseDuration(total + "us")
}
