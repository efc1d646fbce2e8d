package transfer

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestOnlyASuccessfulDownloadIsFlushedToTheBrowser(t *testing.T) {
	for status, want := range map[int]bool{http.StatusOK: true, http.StatusNotFound: false} {
		browser := httptest.NewRecorder()
		w := &attachment{browser: browser, header: http.Header{}}
		w.WriteHeader(status)
		if err := http.NewResponseController(w).Flush(); err != nil || browser.Flushed != want {
			t.Errorf("status %d: flushed %v, error %v", status, browser.Flushed, err)
		}
	}
}
