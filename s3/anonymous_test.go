package s3

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
)

// Authority.Bucket would wait in the queue of the authenticated callers.
func TestAnAnonymousRequestReadsGroupZeroOnlyToConfirmItsDenial(t *testing.T) {
	s := startTeam(t)
	for _, line := range []string{"GET /absent/key", "POST /absent?delete"} {
		before := s.cluster.Source.Syncs()
		s.expect(nil, "NoSuchBucket", line, "")
		if reads := s.cluster.Source.Syncs() - before; reads != 1 {
			t.Errorf("%s made %d reads", line, reads)
		}
	}
	s.expect(nil, accessDenied, "POST /bucket?delete", "")
}

// startOnPipes starts a server without sockets, for use under synctest.
func startOnPipes(t *testing.T, cfg Config) (*browserServer, *pipes) {
	t.Helper()
	s := newBrowserServer(t, cfg)
	return s, s.servePipes()
}

func (s *browserServer) servePipes() *pipes {
	p := newPipes()
	s.Server = &httptest.Server{Listener: p, Config: &http.Server{Handler: s.handler}}
	ConfigureServer(s.Config)
	s.Start()
	s.Client().Transport.(*http.Transport).DialContext = p.dial
	return p
}

func TestUnsignedBodiesCannotHoldUpSignedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startOnPipes(t, Config{MaxRequests: 4})
		defer s.Close()
		if err := s.iam.Authority.SetBucketPolicy(t.Context(), "bucket", policyWith(denying("s3:DeleteBucket", "bucket", toEveryone))); err != nil {
			t.Fatal(err)
		}
		for _, start := range []string{
			"POST /bucket HTTP/1.1\r\nContent-Type: " + formType,
			"POST /?Action=AssumeRole HTTP/1.1\r\nAuthorization: none",
			"POST /bucket?delete HTTP/1.1\r\nContent-MD5: " + md5B64(nil),
		} {
			var stalled []io.Closer
			for range 4 {
				conn, err := p.dial(t.Context(), "", "")
				if err != nil {
					t.Fatal(err)
				}
				stalled = append(stalled, conn)
				fmt.Fprintf(conn, "%s\r\nHost: s3\r\nContent-Length: 100\r\n\r\n", start)
				synctest.Wait()
			}
			if a := s.callSTS(t, s.rootKey(), "", "Action=AssumeRole"); a.code() != "(200)" {
				t.Errorf("AssumeRole beside %q: %s", start, a.code())
			}
			for _, conn := range stalled {
				conn.Close()
			}
			synctest.Wait()
		}
	})
}
