package write_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/internal/oerr"
	"objstore/object"
)

func TestAPulledBodyQueuesUnreadForItsOwnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, func(c *object.Config) { c.AdmitTimeout = time.Second })
		release, body := occupySlabs(h), blobtest.RandomBody(1, 5<<20)
		req := h.Request("key", body)
		reader := bytes.NewReader(body)
		began := time.Now()
		req.Body.Reader = reader
		req.Body.Pulled = true
		req.Body.AdmitTimeout = time.Minute
		_, err := h.Engine.Put(t.Context(), req)
		took := time.Since(began).Round(5 * time.Second)
		if !oerr.Is(err, oerr.Busy) || took != time.Minute || reader.Len() != len(body) {
			t.Errorf("%v after %v with %d bytes read, expected Busy after a minute and none", err, took, len(body)-reader.Len())
		}
		time.AfterFunc(50*time.Second, release)
		if _, err := h.Engine.Put(t.Context(), req); err != nil {
			t.Error(err)
		}
	})
}
