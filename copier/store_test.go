package copier

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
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

// roundTripper answers requests without a network.
type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestReadsFromAmazonUseTheRegisteredName(t *testing.T) {
	for _, host := range []string{"s3.eu-west-1.amazonaws.com", "s3.dualstack.eu-west-1.amazonaws.com"} {
		for _, anonymous := range []bool{false, true} {
			var got []string
			record := func(r *http.Request) (*http.Response, error) {
				got = append(got, strings.TrimPrefix(r.URL.Host, "bucket."))
				return httptest.NewRecorder().Result(), nil
			}
			s, err := OpenStore(t.Context(), ErrSource, Endpoint{URL: "https://" + host, Region: "eu-west-1", Anonymous: anonymous, Transport: roundTripper(record)}, true)
			if err != nil {
				t.Fatal(err)
			}
			_, _, _ = s.Send(t.Context(), Call{Method: http.MethodHead, To: Address{Bucket: "bucket"}})
			_, _ = s.Client.BucketExists(t.Context(), "bucket")
			_, _ = cmp.Or(s.unsigned, s.Client).BucketExists(t.Context(), "bucket")
			s.Close()
			if !slices.Equal(got, []string{host, host, host}) {
				t.Errorf("the requests for %s went to %q", host, got)
			}
		}
	}
}
