package auth

import (
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// lenientVerifier has every option on, as a node has by default.
func lenientVerifier(t testing.TB, now time.Time) *Verifier {
	t.Helper()
	v, err := New(Config{Region: "us-east-1", Identify: exampleLookup, Now: func() time.Time { return now }, AnyRegion: true, SigV2: true, RelaxedV4: true})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// The examples are from "Signing and authenticating REST requests" in the Amazon S3 guide.
func TestSigV2PublishedExamples(t *testing.T) {
	const authorization = "Authorization: AWS " + exampleKey + ":"
	for _, tc := range []struct{ line, bucket, date, headers string }{
		{"GET /photos/puppy.jpg", "johnsmith", "Tue, 27 Mar 2007 19:36:42 +0000", authorization + "bWq2s1WEIj+Ydj0vQ697zp+IXMU="},
		{"GET /johnsmith/photos/puppy.jpg", "", "Tue, 27 Mar 2007 19:36:42 +0000", authorization + "bWq2s1WEIj+Ydj0vQ697zp+IXMU="},
		{"PUT /photos/puppy.jpg", "johnsmith", "Tue, 27 Mar 2007 21:15:45 +0000", "Content-Type: image/jpeg\n" + authorization + "MyyxeRY7whkBe+bq8fHCL/2kKUg="},
		{"GET /?prefix=photos&max-keys=50&marker=puppy", "johnsmith", "Tue, 27 Mar 2007 19:42:41 +0000", authorization + "htDYFYduRNen8P9ZfE/s9SuKy0U="},
		{"GET /?acl", "johnsmith", "Tue, 27 Mar 2007 19:44:46 +0000", authorization + "c2WLPFtWHVgbEmeEG93a4cG37dM="},
		{"PUT /db-backup.dat.gz", "static.johnsmith.net", "Tue, 27 Mar 2007 21:06:08 +0000", "x-amz-acl: public-read\ncontent-type: application/x-download\n" +
			"Content-MD5: 4gJE4saaMU4BqNR0kLY+lw==\nX-Amz-Meta-ReviewedBy: joe@johnsmith.net\nX-Amz-Meta-ReviewedBy: jane@johnsmith.net\n" +
			"X-Amz-Meta-FileChecksum: 0x02661779\nX-Amz-Meta-ChecksumAlgorithm: crc32\n" + authorization + "ilyl83RwaSoYIEdixDQcA4OnAnc="},
		{"GET /", "", "Wed, 28 Mar 2007 01:29:59 +0000", authorization + "qGdzdERIC03wnaRNKh6OqZehG9s="},
		{"GET /dictionary/fran%C3%A7ais/pr%c3%a9f%c3%a8re", "", "Wed, 28 Mar 2007 01:49:49 +0000", authorization + "DNEZGsoieTZ92F3bUfSPQcbGmlM="},
		{"GET /photos/puppy.jpg?AWSAccessKeyId=" + exampleKey + "&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D&Expires=1175139620", "johnsmith", "Thu, 29 Mar 2007 03:40:20 +0000", ""},
	} {
		t.Run(tc.line, func(t *testing.T) {
			now, err := time.Parse(time.RFC1123Z, tc.date)
			if err != nil {
				t.Fatal(err)
			}
			wire := parse(t, tc.line+" HTTP/1.1\nHost: h\nDate: "+tc.date+"\n"+tc.headers+"\n\n")
			r := &Request{HTTP: wire, Path: wire.URL.EscapedPath(), VirtualBucket: tc.bucket}
			if r.Query, err = ParseQuery(wire.URL.RawQuery); err != nil {
				t.Fatal(err)
			}
			if g, err := lenientVerifier(t, now).VerifyRequest(t.Context(), r); err != nil || !g.SigV2 {
				t.Fatalf("grant %+v, error %v", g, err)
			}
			if _, err := lenientVerifier(t, now.Add(MaxSkew+time.Second)).VerifyRequest(t.Context(), r); err == nil {
				t.Error("accepted too late")
			}
			if _, err := exampleVerifier(t, now).VerifyRequest(t.Context(), r); code(err) != "InvalidRequest" || !strings.Contains(err.Error(), "OBJ_S3_SIGV2") {
				t.Errorf("without Config.SigV2: %v", err)
			}
			r.VirtualBucket = "other"
			if _, err := lenientVerifier(t, now).VerifyRequest(t.Context(), r); code(err) != "SignatureDoesNotMatch" {
				t.Errorf("for another bucket: %v", err)
			}
		})
	}
}

func TestSigV2HeaderRules(t *testing.T) {
	const date = "Fri, 24 May 2013 00:00:00 GMT"
	const amzDate = "x-amz-date:" + date
	for _, tc := range []struct{ name, query, headers, dateLine, want string }{
		{"x-amz-date", "", amzDate, "", "<nil>"},
		{"ISO date", "", "x-amz-date:20130524T000000Z", "", "<nil>"},
		{"both dates signed", "", amzDate, date, "<nil>"},
		{"URL signature as a header", "", amzDate, "1369353600", "SignatureDoesNotMatch"},
		{"stale x-amz-date", "", "x-amz-date:20120524T000000Z", date, "RequestTimeTooSkewed"},
		{"bad date", "", "x-amz-date:soon", "", "AccessDenied"},
		{"session token", "", "x-amz-security-token:t", date, "InvalidToken"},
		{"signed chunks", "", "x-amz-content-sha256:STREAMING-AWS4-HMAC-SHA256-PAYLOAD", date, "InvalidRequest"},
		{"header in the query", "?x-amz-acl=private", "x-amz-acl:private", date, "AccessDenied"},
		{"repeated header", "", "x-amz-copy-source:b/a\nx-amz-copy-source:b", date, "InvalidArgument"},
	} {
		signature := signV2(exampleSecret, "PUT\n\n\n"+tc.dateLine+"\n"+tc.headers+"\n/b/k")
		r := parse(t, "PUT /b/k"+tc.query+" HTTP/1.1\nHost: h\nDate: "+tc.dateLine+"\n"+tc.headers+"\nAuthorization: AWS "+exampleKey+":"+signature+"\n\n")
		if _, err := verify(lenientVerifier(t, exampleTime), r); code(err) != tc.want {
			t.Errorf("%s: %v, want %s", tc.name, err, tc.want)
		}
	}
}

// FuzzSigV2Query checks that every query that one signature admits has the signer's sub-resources and headers.
func FuzzSigV2Query(f *testing.F) {
	const original = "partNumber=1&uploadId=u&x-amz-meta-a=1&x-amz-meta-k=2"
	want := map[string]string{"partnumber": "1", "uploadid": "u", "x-amz-meta-a": "1", "x-amz-meta-k": "2"}
	signature := signV2(exampleSecret, "PUT\n\n\n1369353600\nx-amz-meta-a:1\nx-amz-meta-k:2\n/b/k?partNumber=1&uploadId=u")
	for _, seed := range []string{
		original, original + "&x-amz-copy-source=b/secret", "partNumber=2&" + original, "X-Amz-Meta-A=9&" + original,
		"partNumber=1%26uploadId=u&x-amz-meta-a=1&x-amz-meta-k=2",
		"partNumber%3D1%26uploadId%3Du&x-amz-meta-a=1&x-amz-meta-k=2",
		"partNumber=1&uploadId=u&x-amz-meta-a=1%0Ax-amz-meta-k:2",
		"partNumber=1&uploadId=u&x-amz-meta-a:1%0Ax-amz-meta-k=2",
		"partNumber=1&uploadId=u&x-amz-meta-a=1&x-amz-meta-%E2%84%AA=2",
		"partNumber=1&uploadId=u&x-amz-meta-a=1%20&x-amz-meta-k=2",
	} {
		f.Add(seed)
	}
	v := lenientVerifier(f, exampleTime)
	f.Fuzz(func(t *testing.T, raw string) {
		q, err := ParseQuery(raw + "&Expires=1369353600&AWSAccessKeyId=" + exampleKey + "&Signature=" + url.QueryEscape(signature))
		if err == nil {
			_, err = v.Verify(t.Context(), newRequest(http.MethodPut, "http://h/b/k"), "/b/k", q)
		}
		if err != nil {
			if raw == original {
				t.Fatal(err)
			}
			return
		}
		got := map[string]string{}
		for _, p := range q {
			if name := strings.ToLower(p.Name); isAmz(name) || IsV2Subresource(p.Name) {
				got[name] = p.Value
				if p.Value != want[name] || len(name) != len(p.Name) {
					t.Fatalf("accepted %q", p)
				}
			}
		}
		if !maps.Equal(got, want) {
			t.Fatalf("accepted %q", got)
		}
	})
}

func FuzzSigV2Header(f *testing.F) {
	const signedDate = "Fri, 24 May 2013 00:00:00 GMT"
	valid := "AWS " + exampleKey + ":" + signV2(exampleSecret, "GET\n\n\n"+signedDate+"\n/b/k")
	for _, seed := range []string{valid, valid + "=", "AWS :", "AWS ", "AWS " + exampleKey + ":"} {
		f.Add(seed, signedDate)
	}
	v := lenientVerifier(f, exampleTime)
	f.Fuzz(func(t *testing.T, authorization, date string) {
		r := newRequest(http.MethodGet, "http://h/b/k")
		r.Header = http.Header{"Authorization": {authorization}, "Date": {date}}
		if _, err := verify(v, r); (err == nil) != (authorization == valid && date == signedDate) {
			t.Fatalf("error %v", err)
		}
	})
}
