package auth

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"objstore/s3/auth/authtest"
)

func TestOnlyVerifiedRequestsEnterTheKeyCache(t *testing.T) {
	v := lenientVerifier(t, exampleTime)
	for _, tc := range []struct {
		region, secret, want string
		cached               int
	}{
		{"auto", "wrong", "SignatureDoesNotMatch", 0},
		{"auto", exampleSecret, "<nil>", 1},
		{"eu-west-1", exampleSecret, "<nil>", 2},
		{"auto", exampleSecret, "<nil>", 2},
		{strings.Repeat("r", maxRegion+1), exampleSecret, "AuthorizationHeaderMalformed", 2},
	} {
		s, r := exampleSigner(), newRequest(http.MethodGet, "http://h/b/k")
		s.Region, s.Secret = tc.region, tc.secret
		s.Sign(r, EmptySHA256)
		if _, err := verify(v, r); code(err) != tc.want || len(v.keys.mu.keys) != tc.cached {
			t.Errorf("%+v: error %v, %d keys cached", tc, err, len(v.keys.mu.keys))
		}
	}
}

// signWithoutHashHeader signs GET /b with one date header and the query exactly as given.
func signWithoutHashHeader(query, dateHeader, date, payload string) *http.Request {
	canonical := fmt.Sprintf("GET\n/b\n%s\nhost:h\nx-amz-date:%s\n\nhost;x-amz-date\n%s", query, date, payload)
	signed := "host;x-amz-date"
	if dateHeader == "Date" {
		canonical = fmt.Sprintf("GET\n/b\n%s\ndate:%s\nhost:h\n\ndate;host\n%s", query, date, payload)
		signed = "date;host"
	}
	key := SigningKey(exampleSecret, "20130524", "us-east-1")
	signature := sign(key[:], algorithm+"\n20130524T000000Z\n20130524/us-east-1/s3/aws4_request\n"+authtest.Hash([]byte(canonical)))
	r := newRequest(http.MethodGet, "http://h/b?"+query)
	r.Header.Set(dateHeader, date)
	r.Header.Set("Authorization", fmt.Sprintf("%s %s,SignedHeaders=%s,Signature=%x", algorithm, credential, signed, signature))
	return r
}

func TestRequestDateSpellings(t *testing.T) {
	for _, header := range []string{"Date", "X-Amz-Date"} {
		for _, date := range []string{"20130524T000000Z", "Fri, 24 May 2013 00:00:00 GMT", "Fri, 24 May 2013 00:00:00 -0000",
			"Fri, 24 May 2013 00:00:00 UTC", "Thu, 23 May 2013 22:00:00 -0200", "2013-05-24T00:00:00.000Z"} {
			if _, err := verify(lenientVerifier(t, exampleTime), signWithoutHashHeader("", header, date, EmptySHA256)); err != nil {
				t.Errorf("%s: %s: %v", header, date, err)
			}
		}
	}
}

func TestASignatureOverTheRawQueryCoversAllOfIt(t *testing.T) {
	v := lenientVerifier(t, exampleTime)
	for payload, mode := range map[string]Mode{EmptySHA256: Literal, unsignedPayload: Unsigned} {
		r := signWithoutHashHeader("prefix=a/&delimiter=/", "X-Amz-Date", "20130524T000000Z", payload)
		if g, err := verify(v, r); err != nil || g.Mode != mode {
			t.Fatalf("grant %+v, error %v", g, err)
		}
		r.URL.RawQuery += "&uploads"
		if _, err := verify(v, r); code(err) != "SignatureDoesNotMatch" {
			t.Errorf("with an added parameter: %v", err)
		}
	}
}

// signInOrder signs a GET that has two x-amz-meta headers, with SignedHeaders exactly as given.
func signInOrder(signed string, presigned bool) *http.Request {
	const date, scope = "20130524T000000Z", "20130524/us-east-1/s3/aws4_request"
	r := newRequest(http.MethodGet, "http://h/b")
	r.Header.Set("X-Amz-Meta-A", "1")
	r.Header.Set("X-Amz-Meta-B", "2")
	if presigned {
		r.URL.RawQuery = "X-Amz-Algorithm=" + algorithm + "&X-Amz-Credential=" + authtest.Escape(exampleKey+"/"+scope) +
			"&X-Amz-Date=" + date + "&X-Amz-Expires=60&X-Amz-SignedHeaders=" + authtest.Escape(signed)
	} else {
		r.Header.Set("X-Amz-Date", date)
		r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
		signed += ";x-amz-content-sha256;x-amz-date"
	}
	canonical := authtest.Canonical(r, "/b", r.URL.RawQuery, strings.Split(signed, ";"), "UNSIGNED-PAYLOAD")
	key := SigningKey(exampleSecret, "20130524", "us-east-1")
	signature := sign(key[:], algorithm+"\n"+date+"\n"+scope+"\n"+authtest.Hash([]byte(canonical)))
	if presigned {
		r.URL.RawQuery += fmt.Sprintf("&X-Amz-Signature=%x", signature)
	} else {
		r.Header.Set("Authorization", fmt.Sprintf("%s %s,SignedHeaders=%s,Signature=%x", algorithm, credential, signed, signature))
	}
	return r
}

func TestSignedHeadersAreVerifiedInTheOrderGiven(t *testing.T) {
	v := exampleVerifier(t, exampleTime)
	for presigned, malformed := range map[bool]string{false: "AuthorizationHeaderMalformed", true: "AuthorizationQueryParametersError"} {
		for signed, want := range map[string]string{
			"host;x-amz-meta-b;x-amz-meta-a": "<nil>",
			"x-amz-meta-b;x-amz-meta-a;host": "<nil>",
			"x-amz-meta-a;host;x-amz-meta-a": malformed, // it would hide that x-amz-meta-b is not signed
			"x-amz-meta-b;host":              "AccessDenied",
			"x-amz-meta-b;x-amz-meta-a":      "AccessDenied",
		} {
			if _, err := verify(v, signInOrder(signed, presigned)); code(err) != want {
				t.Errorf("%s, presigned %v: %v, expected %s", signed, presigned, err, want)
			}
		}
	}
}
