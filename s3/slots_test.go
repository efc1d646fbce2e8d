package s3

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"objstore/s3/auth/authtest"
)

// begin sends the start of a request, and waits until the server has dealt with it.
func (p *pipes) begin(t *testing.T, start string) net.Conn {
	conn, err := p.dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	go func() { fmt.Fprint(conn, start) }()
	synctest.Wait()
	return conn
}

func TestAUsersSessionsTakeOneShare(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 8}, func(t *testing.T, c *crowd) {
		c.build("greedy", quickRequest, "")
		key := aws.Credentials{AccessKeyID: c.signers["greedy"].AccessKey, SecretAccessKey: c.signers["greedy"].Secret}
		c.servePipes()
		defer c.Close()
		var requests []*http.Request
		for range 8 {
			session := c.assume(t, key, nil)
			r := c.build(":", slowRequest, "", "X-Amz-Security-Token", session.SessionToken)
			signer := authtest.Signer{AccessKey: session.AccessKeyID, Secret: session.SecretAccessKey,
				Region: DefaultRegion, Now: time.Now()}
			signer.Sign(r, authtest.Hash(nil))
			requests = append(requests, r)
		}
		for _, r := range requests {
			c.start(r, nil)
		}
		if working := c.engine.entered.Load(); working != 6 {
			t.Errorf("%d requests work, want 6", working)
		}
		c.expectServedAtOnce("other")
		a := c.callSTS(t, key, "", "Action=GetCallerIdentity")
		if a.StatusCode != http.StatusServiceUnavailable || a.Header.Get("Retry-After") == "" {
			t.Errorf("the greedy user's STS call: %d %v", a.StatusCode, a.Header)
		}
	})
}

func TestNamingAnAccessKeyTakesNothingFromItsUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startOnPipes(t, Config{MaxRequests: 4})
		defer s.Close()
		padding := strings.Repeat("+", 2*shortBody)
		long := "Action=AssumeRole&Policy=" + url.QueryEscape(allowOn("s3:*", "bucket")) + padding
		forged := s.stsRequest(t, "", long)
		key := aws.Credentials{AccessKeyID: s.rootKey().AccessKeyID, SecretAccessKey: "wrong"}
		var wire bytes.Buffer
		err := v4.NewSigner().SignHTTP(t.Context(), key, forged, authtest.Hash(nil), "sts", DefaultRegion, time.Now())
		if err = errors.Join(err, forged.Write(&wire)); err != nil {
			t.Fatal(err)
		}
		for _, unsent := range []int{len(long), 1} {
			for range 8 {
				defer p.begin(t, wire.String()[:wire.Len()-unsent]).Close()
			}
			for _, body := range []string{"Action=AssumeRole", long} {
				if a := s.callSTS(t, s.rootKey(), "", body); a.StatusCode != http.StatusOK {
					t.Errorf("a body of %d bytes, beside ones that lack %d: %s", len(body), unsent, a.body)
				}
			}
		}
	})
}
