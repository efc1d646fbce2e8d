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
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/iam"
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

func TestTricklingUploadsOfAUsersSessionsTakeOneShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startOnPipes(t, Config{MaxRequests: 8})
		defer s.Close()
		writer := iam.Change{Grant: []iam.Grant{{Bucket: "bucket", Write: true}}}
		greedy, other := s.userKey("greedy", writer), s.userKey("other", writer)
		var heads []string
		for range 8 {
			put, err := awss3.NewPresignClient(s.sdk(s.assume(t, greedy, nil))).PresignPutObject(t.Context(),
				&awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: aws.String("key")})
			if err != nil {
				t.Fatal(err)
			}
			heads = append(heads, "PUT "+put.URL+" HTTP/1.1\r\nHost: h\r\nContent-Length: 8000000\r\n\r\n")
		}
		var uploads []net.Conn
		for _, head := range heads {
			conn := p.begin(t, head)
			defer conn.Close()
			uploads = append(uploads, conn)
		}
		for range 3 {
			if err := s.putAs(t, other, "key"); err != nil {
				t.Errorf("another user: %v", err)
			}
			synctest.Wait()
			began := time.Now()
			if err := s.putAs(t, greedy, "key"); apiCode(err) != "SlowDown" || time.Since(began) < refusalPause {
				t.Errorf("the greedy user, after %s: %v", time.Since(began), err)
			}
			for _, conn := range uploads[:6] {
				fmt.Fprint(conn, "x")
			}
			<-time.After(DefaultIdleTimeout / 4)
		}
		time.AfterFunc(refusalPause/2, func() { uploads[0].Close() })
		if err := s.putAs(t, greedy, "key"); err != nil {
			t.Errorf("a slot became free during the pause: %v", err)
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
