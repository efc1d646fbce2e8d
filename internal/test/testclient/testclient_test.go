package testclient

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"objstore/internal/edge/sigv4"
)

func TestSignaturesEqualThoseOfTheAWSSDK(t *testing.T) {
	sdk := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	key := aws.Credentials{AccessKeyID: "key", SecretAccessKey: "secret"}
	for _, target := range []string{"", "/b?versions", "/b/a%20%2B//c?z=2&z=1&prefix=a b/%2B"} {
		r, err := Client{AccessKey: "other"}.NewRequest(t.Context(), http.MethodGet, "http://127.0.0.1:9000"+target,
			nil, "x-amz-meta-a", " two  words", "Range", "bytes=0-1", "User-Agent", "test")
		if err != nil {
			t.Fatal(err)
		}
		Client{AccessKey: "key", SecretKey: "secret"}.Sign(r, r.Header.Get(HashHeader))
		got := r.Header.Get("Authorization")
		at, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
		if err != nil {
			t.Fatal(err)
		}
		if err := sdk.SignHTTP(t.Context(), key, r, sigv4.EmptyPayload, "s3", "us-east-1", at); err != nil {
			t.Fatal(err)
		}
		if want := strings.ReplaceAll(r.Header.Get("Authorization"), ", ", ","); got != want {
			t.Errorf("%q: got %s, expected %s", target, got, want)
		}
	}
}

func TestAClientWithoutAKeyIsAnonymous(t *testing.T) {
	r, err := Client{}.NewRequest(t.Context(), http.MethodGet, "http://127.0.0.1:9000", nil)
	if err != nil || len(r.Header) > 0 {
		t.Errorf("%+v, %v", r, err)
	}
}
