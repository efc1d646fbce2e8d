package object

import (
	"bytes"
	"testing"
	"time"

	"objstore/internal/oerr"
)

func TestAPulledBodyQueuesUnreadForItsOwnTimeout(t *testing.T) {
	bothLevels(t, func(t *testing.T, level uint32) {
		h := newHarness(t, twoPlusTwo, 0, func(c *Config) { c.AdmitTimeout = time.Second }).atLevel(level)
		release, body := h.occupySlabs(), randomBody(1, 5<<20)
		req := h.request("key", body)
		reader := bytes.NewReader(body)
		began := time.Now()
		req.Body.Reader = reader
		req.Body.Pulled = true
		req.Body.AdmitTimeout = time.Minute
		_, err := h.e.Put(t.Context(), req)
		took := time.Since(began).Round(5 * time.Second)
		if !oerr.Is(err, oerr.Busy) || took != time.Minute || reader.Len() != len(body) {
			t.Errorf("%v after %v with %d bytes read, expected Busy after a minute and none", err, took, len(body)-reader.Len())
		}
		time.AfterFunc(50*time.Second, release)
		if _, err := h.e.Put(t.Context(), req); err != nil {
			t.Error(err)
		}
	})
}
