package client

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestOnlyObjstoreKeepsTokensFromAnotherStoreInTheList(t *testing.T) {
	var ours, theirs atomic.Int32
	server := func(name string, tokens *atomic.Int32) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			tokens.Add(int32(len(r.Header.Values(tokenHeader))))
			w.Header().Set("Server", name)
			succeed(w, r)
		}
	}
	c := clientOf(t, Config{OnlyObjstore: true}, server("objstore", &ours), server("MinIO", &theirs))
	for _, n := range c.nodes.all() {
		n.features.Store(nil)
	}
	b := bufferOf(t, c, 100)
	for range 4 {
		_, err := c.Get(t.Context(), "bucket", "key", b, 0, 0)
		must(t, err)
	}
	if ours.Load() == 0 || theirs.Load() > 0 {
		t.Errorf("objstore got %d tokens, and the other store %d", ours.Load(), theirs.Load())
	}
}

func TestATokenFollowsNoRedirectToAnotherHost(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("it was followed") }))
	defer other.Close()
	c := clientOf(t, Config{}, http.RedirectHandler(other.URL, http.StatusFound).ServeHTTP)
	if _, err := c.Get(t.Context(), "bucket", "key", bufferOf(t, c, 100), 0, 0); err == nil {
		t.Error("the read succeeded")
	}
}
