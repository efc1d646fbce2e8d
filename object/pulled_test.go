//go:build unported

package object

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
)

func TestAPulledBodyQueuesUnreadForItsOwnTimeout(t *testing.T) {
	inBubble(t, "no free buffer", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.AdmitTimeout = time.Second })
		all := h.e.admit.put.bulk.try("", h.e.admit.put.bulk.size)
		body := randomBody(1, 5<<20)
		req, reader, began := h.request("key", body), bytes.NewReader(body), time.Now()
		req.Body.Reader, req.Body.Pulled, req.Body.AdmitTimeout = reader, true, time.Minute
		_, err := h.e.Put(t.Context(), req)
		if !oerr.Is(err, oerr.Busy) || time.Since(began) != time.Minute || reader.Len() != len(body) {
			t.Errorf("%v after %v with %d bytes read, expected Busy after a minute and none", err, time.Since(began), len(body)-reader.Len())
		}
		time.AfterFunc(50*time.Second, all.release)
		if _, err := h.e.Put(t.Context(), req); err != nil {
			t.Error(err)
		}
	})
}

func TestGetsThatTheNodePausesAreNotGivenUpAsSlow(t *testing.T) {
	inBubble(t, "scarce memory", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.WindowTime, c.AdmitTimeout = 5*time.Second, time.Hour })
		h.e.admit.read = newSplitGate(16 << 20)
		const size = 4 << 20
		h.put("key", randomBody(1, size))
		var wg sync.WaitGroup
		for range 60 {
			o, pause := h.open("key"), sync.OnceFunc(func() { <-time.After(8 * time.Second) })
			wg.Go(func() {
				if err := o.WriteRange(t.Context(), writerFunc(func(b []byte) (int, error) { pause(); return len(b), nil }), 0, size); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}
