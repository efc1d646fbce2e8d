package sigv4

import (
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

func TestPresignAgreesWithTheAWSSDK(t *testing.T) {
	now, path := time.Date(2026, 5, 24, 23, 59, 59, 0, time.UTC), Escape("/bucket/käse + 100%//a")
	query := url.Values{"versionId": {"a+b/c"}, "response-content-disposition": {"attachment; filename*=UTF-8''a%20b"}}
	got, err := url.ParseQuery(New("key", "secret", "eu-1", "s3").Presign(now, "n1:9000", path, query, time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://n1:9000"+path+"?X-Amz-Expires=3600&"+query.Encode(), http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	signed, _, err := signer.PresignHTTP(t.Context(), aws.Credentials{AccessKeyID: "key", SecretAccessKey: "secret"}, r, UnsignedPayload, "s3", "eu-1", now)
	if err != nil {
		t.Fatal(err)
	}
	if want, err := url.Parse(signed); err != nil || got.Encode() != want.Query().Encode() {
		t.Errorf("got  %s\nwant %s (%v)", got.Encode(), signed, err)
	}
}
