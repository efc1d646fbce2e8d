package s3

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/iam"
)

func TestStalledChangesDelayOnlyTheirUsersChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startOnPipes(t, Config{})
		defer s.Close()
		rights := iam.Change{Attach: []string{"s3-admin"}}
		greedy, other := s.userKey("greedy", rights), s.userKey("other", rights)
		for _, key := range []aws.Credentials{greedy, s.rootKey()} {
			const hash = "UNSIGNED-PAYLOAD"
			put, _ := http.NewRequest(http.MethodPut, s.URL+"/bucket?cors", strings.NewReader("<"))
			put.Header.Set("X-Amz-Content-Sha256", hash)
			var wire bytes.Buffer
			err := v4.NewSigner().SignHTTP(t.Context(), key, put, hash, "s3", DefaultRegion, time.Now())
			if err = errors.Join(err, put.Write(&wire)); err != nil {
				t.Fatal(err)
			}
			for range concurrentChanges {
				defer p.begin(t, strings.TrimSuffix(wire.String(), "<")).Close()
			}
		}
		change := func(key aws.Credentials) error {
			_, err := s.sdk(key).DeleteBucketCors(t.Context(), &awss3.DeleteBucketCorsInput{Bucket: new("bucket")})
			return err
		}
		if err := errors.Join(change(other), change(s.rootKey()), s.putAs(t, greedy, "key")); err != nil {
			t.Error(err)
		}
		if err := change(greedy); apiCode(err) != "SlowDown" {
			t.Errorf("one more change of the same user: %v", err)
		}
	})
}

func TestChangesBeyondTheBurstArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limits changeLimits
		expect := func(caller string, changes int, want time.Duration) {
			began := time.Now()
			for range changes {
				done, err := limits.admit(t.Context(), caller)
				if err != nil {
					t.Fatal(err)
				}
				done()
			}
			if took := time.Since(began).Round(time.Millisecond); took != want {
				t.Errorf("%d changes of %s took %s, want %s", changes, caller, took, want)
			}
		}
		expect("alice", changeBurst, 0)
		expect("bob", 1, 0)
		expect("alice", changesPerSecond, time.Second)
		expect("carol", 1, 0)
		if len(limits.mu.byCaller) != 2 {
			t.Error("an idle caller was kept")
		}
	})
}
