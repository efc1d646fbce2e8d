package object

import (
	"bytes"
	"testing"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
)

func TestAPulledBodyQueuesUnreadForItsOwnTimeout(t *testing.T) {
	inBubble(t, "no free buffer", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.AdmitTimeout = time.Second })
		all := h.e.admit.put.bulk.try(h.e.admit.put.bulk.size)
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
