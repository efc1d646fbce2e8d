package auth

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"objstore/s3/auth/authtest"
)

// signers sign a PUT of /b/k in each of the four schemes.
var signers = map[string]func(*http.Request){
	"V4 header": func(r *http.Request) { exampleSigner().Sign(r, unsignedPayload) },
	"V4 URL":    func(r *http.Request) { exampleSigner().Presign(r, time.Minute) },
	"V2 header": func(r *http.Request) {
		date := exampleTime.Format(http.TimeFormat)
		r.Header.Set("Date", date)
		r.Header.Set("Authorization", "AWS "+exampleKey+":"+signV2(exampleSecret, "PUT\n\n\n"+date+"\n/b/k"))
	},
	"V2 URL": func(r *http.Request) {
		r.URL.RawQuery = "Expires=1369353600&AWSAccessKeyId=" + exampleKey + "&Signature=" +
			url.QueryEscape(signV2(exampleSecret, "PUT\n\n\n1369353600\n/b/k"))
	},
}

func TestOnlyHarmlessHeadersMayBeAddedAfterSigning(t *testing.T) {
	v := lenientVerifier(t, exampleTime)
	harmless := []string{"X-Amz-Cf-Id=abc", "X-Amz-Cf-Pop=FRA2", "X-Amz-User-Agent=aws-sdk-js/3", "X-Amz-Te=append-md5",
		"X-Amz-Api-Version=2006-03-01", "X-Amzn-Trace-Id=Root=1", "X-Amz-Content-Sha256=" + unsignedPayload}
	harmful := []string{"X-Amz-Copy-Source=b/secret", "X-Amz-Objstore-Last-Modified=2001-01-01T00:00:00Z", "X-Amz-Objstore-Etag=fast",
		"X-Amz-Rdma-Token=00", "X-Amz-Acl=public-read", "X-Amz-Meta-A=1", "X-Amz-Tagging=a=b", "X-Amz-Checksum-Mode=ENABLED",
		"X-Amz-Bypass-Governance-Retention=true", "X-Amz-Server-Side-Encryption=AES256", "X-Amz-Cf-Future=1",
		"X-Amz-Content-Sha256=" + authtest.Hash([]byte("other"))}
	for scheme, sign := range signers {
		add := func(headers ...string) (*Grant, error) {
			r := newRequest("PUT", "http://h.example/b/k")
			sign(r)
			for _, header := range headers {
				name, value, _ := strings.Cut(header, "=")
				r.Header.Set(name, value)
			}
			return verify(v, r)
		}
		if g, err := add(harmless...); err != nil || g.Mode != Unsigned || g.Signed("X-Amz-Cf-Id") {
			t.Errorf("%s with harmless headers: %+v, %v", scheme, g, err)
		}
		for _, header := range harmful {
			_, err := add(harmless[0], header)
			if got := code(err); got != "AccessDenied" && got != "SignatureDoesNotMatch" {
				t.Errorf("%s with %s: %v, expected a refusal", scheme, header, err)
			}
		}
		// A policy that requires a signed payload must not take this hash for one.
		if g, err := add("X-Amz-Content-Sha256=" + EmptySHA256); scheme != "V4 header" && (err != nil || g.Mode != Unsigned) {
			t.Errorf("%s with the hash of its empty body: %+v, %v", scheme, g, err)
		}
	}
}

func TestAnUnsignedPayloadHeaderCannotWeakenASignature(t *testing.T) {
	v, hash := exampleVerifier(t, exampleTime), authtest.Hash([]byte("data"))
	r := newRequest("PUT", "http://h.example/b/k")
	signer := exampleSigner()
	signer.Skip = []string{"x-amz-content-sha256", "x-amz-date"}
	signer.Sign(r, hash)
	if g, err := verify(v, r); err != nil || g.Mode != Literal {
		t.Errorf("the hash and the time are signed without being listed: %+v, %v", g, err)
	}
	for name, value := range map[string]string{"X-Amz-Content-Sha256": unsignedPayload, "X-Amz-Date": "20130524T000001Z"} {
		changed := r.Clone(t.Context())
		changed.Header.Set(name, value)
		if _, err := verify(v, changed); code(err) != "SignatureDoesNotMatch" {
			t.Errorf("another %s: %v", name, err)
		}
	}

	// The URL states a hash, but is signed for none.
	r = newRequest("PUT", "http://h.example/b/k?X-Amz-Content-Sha256="+hash)
	exampleSigner().Presign(r, time.Minute)
	r.Header.Set("X-Amz-Content-Sha256", unsignedPayload)
	if _, err := verify(v, r); code(err) != "SignatureDoesNotMatch" {
		t.Errorf("the header has replaced the URL's hash: %v", err)
	}

	r = newRequest("PUT", "http://h.example/b/k")
	exampleSigner().Presign(r, time.Minute)
	r.ContentLength = 4
	r.Header.Set("X-Amz-Content-Sha256", EmptySHA256)
	if _, err := verify(v, r); code(err) != "AccessDenied" {
		t.Errorf("a body with the hash of none: %v", err)
	}
}

func TestAProxyMayRemoveSignedTransportHeaders(t *testing.T) {
	v := exampleVerifier(t, exampleTime)
	for _, c := range []struct{ name, value, want string }{
		{"expect", "100-continue", "<nil>"},
		{"expect", "", "<nil>"},
		{"connection", "keep-alive", "<nil>"},
		{"accept-encoding", "identity", "<nil>"},
		{"transfer-encoding", "chunked", "<nil>"},
		{"if-none-match", "*", "SignatureDoesNotMatch"},
		{"content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==", "SignatureDoesNotMatch"},
	} {
		r := newRequest("PUT", "http://h.example/b/k")
		r.Header.Set(c.name, c.value)
		exampleSigner().Sign(r, unsignedPayload, c.name)
		r.Header.Del(c.name)
		_, err := verify(v, r)
		if code(err) != c.want || (err != nil && !strings.Contains(err.Error(), c.name)) || r.Header.Get(c.name) != "" {
			t.Errorf("without %s: %v, expected %s", c.name, err, c.want)
		}
		r.URL.Path = "/b/other"
		if c.want == "<nil>" {
			if _, err := verify(v, r); code(err) != "SignatureDoesNotMatch" || strings.Contains(err.Error(), c.name) {
				t.Errorf("without %s, for another key: %v", c.name, err)
			}
		}
	}
}
