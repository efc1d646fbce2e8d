package s3

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// pacedWriter is a connection whose client takes so many bytes per second.
type pacedWriter struct {
	httptest.ResponseRecorder
	rate     int
	deadline time.Time
}

func (p *pacedWriter) SetWriteDeadline(t time.Time) error { p.deadline = t; return nil }

func (p *pacedWriter) Write(b []byte) (int, error) {
	ready := time.After(time.Duration(len(b)) * time.Second / time.Duration(p.rate))
	select {
	case <-ready:
		return len(b), nil
	case <-time.After(time.Until(p.deadline)):
		return 0, os.ErrDeadlineExceeded
	}
}

func TestAResponseHasToMoveAtTheLeastRate(t *testing.T) {
	const idle, size = time.Minute, 4 << 20
	for _, tc := range []struct {
		rate int
		ok   bool
	}{{minRate / 3, false}, {minRate * 3 / 4, false}, {minRate * 5 / 4, true}, {1 << 30, true}} {
		synctest.Test(t, func(t *testing.T) {
			p := &pacedWriter{rate: tc.rate}
			w := newResponseWriter(p, httptest.NewRequest(http.MethodGet, "/", nil), idle)
			began := time.Now()
			_, err := w.Write(make([]byte, size))
			switch took := time.Since(began); {
			case tc.ok && err != nil:
				t.Errorf("%d bytes/s: %v after %s", tc.rate, err, took)
			case !tc.ok && (!errors.Is(err, os.ErrDeadlineExceeded) || took > 8*idle):
				t.Errorf("%d bytes/s: %v after %s, expected the end soon after %s", tc.rate, err, took, idle)
			}
		})
	}
}

func TestTheLastWriteUnderADeadlineHasTheWholeIdleTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newResponseWriter(&pacedWriter{rate: 1}, httptest.NewRequest(http.MethodGet, "/", nil), time.Minute)
		<-time.After(14 * time.Second)
		if _, err := w.Write(make([]byte, 59)); err != nil {
			t.Error(err)
		}
	})
}

func TestTheTimeInWhichAnAnswerIsMadeIsNotItsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newResponseWriter(&pacedWriter{rate: 1 << 20}, httptest.NewRequest(http.MethodGet, "/", nil), time.Minute)
		for range 10 {
			<-time.After(time.Hour)
			if _, err := w.Write(make([]byte, 100)); err != nil {
				t.Fatal(err)
			}
		}
	})
}
