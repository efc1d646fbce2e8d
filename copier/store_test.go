package copier

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAReadOnlyStoreSendsNoWrite(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the store got %s", r.Method)
	}))
	defer server.Close()
	s, err := OpenStore(t.Context(), ErrSource, Endpoint{URL: server.URL}, true)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, method := range []string{http.MethodPut, http.MethodPost, http.MethodDelete} {
		_, _, err := s.Send(t.Context(), Call{Method: method, To: Address{Bucket: "b"}})
		if !strings.Contains(fmt.Sprint(err), "only read") {
			t.Errorf("%s: %v", method, err)
		}
	}
}

func TestAConnectionFailsOnlyWhenNothingMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		c, began := &stallConn{Conn: near, timeout: time.Minute}, time.Now()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		time.AfterFunc(50*time.Second, func() { _, _ = c.Write([]byte("a slow upload")) })
		_, err := c.Read(make([]byte, 1))
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != 110*time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}
