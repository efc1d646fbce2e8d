package s3

import (
	"crypto/md5"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/ident"
)

// withWriteID returns the headers of a new write ID, followed by the others.
func withWriteID(others ...string) []string {
	return slices.Concat([]string{writeIDHeader, ident.New().String(), writeDeadlineHeader, itoa(time.Now().Unix() + 600)}, others)
}

// expectRepeat requires that again is the response first, marked as repeated.
func expectRepeat(t *testing.T, first, again answer) {
	t.Helper()
	if first.Header[writeRepeatedHeader] != nil || again.Header.Get(writeRepeatedHeader) != "true" ||
		(again.Header[writeIDHeader] != nil) != (again.StatusCode < http.StatusBadRequest) {
		t.Errorf("first %v, then %v", first.Header, again.Header)
	}
	for name, want := range first.Header {
		if got := again.Header[name]; name != "Date" && name != "X-Amz-Request-Id" && !slices.Equal(got, want) {
			t.Errorf("%s was %q, and is %q when repeated", name, want, got)
		}
	}
}

func TestARepeatedPutReportsTheFirstValues(t *testing.T) {
	for name, mode := range sseModes {
		t.Run(name, func(t *testing.T) {
			s := startEncrypting(t)
			for _, size := range []int{0, 4096, 50_000} {
				path, id := fmt.Sprint("/bucket/", size), withWriteID("If-None-Match", "*")
				put := func(code, body string, encryption []string) answer {
					t.Helper()
					sum := sha256.Sum256([]byte(body))
					return s.expect(s.root, code, "PUT "+path, body,
						slices.Concat(id, encryption, []string{"x-amz-checksum-sha256", base64Text(string(sum[:]))})...)
				}
				body := strings.Repeat("a", size)
				first, again := put("(200)", body, mode.create), put("(200)", body, mode.create)
				expectRepeat(t, first, again)
				put("WriteIdMismatch", strings.Repeat("b", max(size, 1)), mode.create)
				put("WriteIdMismatch", body, ownKeyHeaders.with("b"))
				s.expectStored(again, path, body, mode)

				rows, sum := fmt.Sprint(s.router.Rows()), sha256.Sum256([]byte(body))
				visible := strings.Contains(rows, string(sum[:])) || strings.Contains(rows, fmt.Sprintf("%x", md5.Sum([]byte(body))))
				if opaque := name == "kms" || name == "customer"; visible == opaque {
					t.Errorf("%d bytes: a digest is visible in the rows: %t", size, visible)
				}
			}
		})
	}
}

func TestAttemptsAreComparedByTheDigestsThatBothHave(t *testing.T) {
	s := startTeam(t)
	id := withWriteID()
	body := strings.Repeat("a", max(md5Always, minBatchedMD5)+1)
	first := s.expect(s.root, "(200)", "PUT /bucket/key", body, id...)
	expectRepeat(t, first, s.expect(s.root, "(200)", "PUT /bucket/key", body, append(id, etagHeader, "fast")...))
	s.expect(s.root, "WriteIdMismatch", "PUT /bucket/key", "b"+body[1:], id...)
}

func TestRepeatedWritesAddNoVersions(t *testing.T) {
	s := startSDKServer(t)
	s.setVersioning(types.BucketVersioningStatusEnabled)
	var late []func()
	write := func(code, method, query string, headers ...string) string {
		id := withWriteID(headers...)
		first := s.call(code, method, "/bucket/key"+query, "", id...)
		late = append(late, func() { expectRepeat(t, first, s.call(code, method, "/bucket/key"+query, "", id...)) })
		return first.Header.Get("X-Amz-Version-Id")
	}
	version := write("(200)", "PUT", "")
	write("PreconditionFailed", "PUT", "", "If-None-Match", "*")
	marker := write("(204)", "DELETE", "")
	write("(204)", "DELETE", "?versionId="+version)
	for _, repeat := range late {
		repeat()
	}
	s.expectHistory("key " + marker + " marker latest")
}

func TestARetryMayHaveAnyCredentialsThatAllowTheWrite(t *testing.T) {
	s, id := startTeam(t), withWriteID()
	const line = "PUT /bucket/key"
	first := s.expect(s.root, "(200)", line, "x", id...)
	expectRepeat(t, first, s.expect(s.user(allowing("s3:PutObject", "*")), "(200)", line, "x", id...))
	s.expect(s.user(allowing("s3:GetObject", "*")), accessDenied, line, "x", id...)
	s.expect(nil, accessDenied, line, "x", id...)

	inQuery := line + "?" + url.Values{id[0]: {id[1]}, id[2]: {id[3]}}.Encode()
	presigned := s.build(nil, inQuery, "x")
	signerOf(s.root).Presign(presigned, time.Hour)
	expectRepeat(t, first, s.expectOf("(200)", presigned))
	s.expect(s.root, "NotImplemented", inQuery, "x")

	unsigned := s.build(s.root, line, "x")
	unsigned.Header.Set(id[0], id[1])
	unsigned.Header.Set(id[2], id[3])
	s.expectOf(accessDenied, unsigned)
}

type repeatMetrics struct {
	fakeMetrics
	repeats atomic.Int64
}

func (m *repeatMetrics) ObserveRepeatedWrite(string) { m.repeats.Add(1) }

func TestRepeatedWritesAreCounted(t *testing.T) {
	s := startTeam(t)
	id := withWriteID()
	m := new(repeatMetrics)
	s.serve(Config{}, func(d *Deps) { d.Metrics = m })
	for want := range int64(3) {
		s.expect(s.root, "(204)", "DELETE /bucket/absent", "", id...)
		if got := m.repeats.Load(); got != want {
			t.Errorf("counted %d repeats, want %d", got, want)
		}
	}
}

func TestAWriteIDIsHonoredOrRefused(t *testing.T) {
	s, id := startTeam(t), withWriteID()
	until := func(deadline string) []string { return []string{id[0], id[1], id[2], deadline} }
	for _, line := range []string{"PUT /bucket/key", "DELETE /bucket/key"} {
		for _, headers := range [][]string{id[:2], id[2:], until(""), until("-1"), until("1.5"), withWriteID(id[:2]...),
			{id[0], "abc", id[2], id[3]}, {id[0], ident.ID{}.String(), id[2], id[3]}} {
			s.expect(s.root, "InvalidArgument", line, "", headers...)
		}
		s.expect(s.root, "WriteDeadlineExceeded", line, "", until("1")...)
		s.expect(s.root, "InvalidWriteDeadline", line, "", until("9223372036854775807")...)
	}
	for _, line := range []string{"POST /bucket/key?uploads", "POST /bucket?delete", "DELETE /bucket/key?tagging"} {
		s.expect(s.root, "NotImplemented", line, "", id...)
	}
	s.expect(s.root, "NotImplemented", "PUT /bucket/copy", "", withWriteID("x-amz-copy-source", "bucket/key")...)
	s.postForm("NotImplemented", "x", id...)
	if a := s.expect(s.root, "(200)", "GET /bucket/key", "", id...); string(a.body) != "data" {
		t.Errorf("the object holds %q", a.body)
	}
}

func TestEveryResponseAdvertisesWriteIDs(t *testing.T) {
	s := startSDKServer(t)
	const want = "write-id, rdma-probe"
	for _, target := range []string{"/-/live", "/bucket", "/bucket/absent"} {
		s.expectHeaders(s.do(t, "HEAD", target, nil), featuresHeader, want)
		s.expectHeaders(s.send(t, s.request(t, "GET", target, nil)), featuresHeader, want)
	}
	id := withWriteID()
	s.expectHeaders(s.call("(200)", "PUT", "/bucket/key", "", id...), id[0], id[1])
}

func FuzzParseWriteID(f *testing.F) {
	f.Add("0123456789ABCDEF0123456789abcdef", "1800000000")
	f.Fuzz(func(t *testing.T, id, deadline string) {
		w, err := parseWriteID(id, deadline)
		if err == nil && (w.ID.IsZero() || w.ID.String() != strings.ToLower(id) || itoa(w.Deadline) != strings.TrimLeft(deadline, "+0")) {
			t.Fatalf("%q and %q were read as %+v", id, deadline, w)
		}
	})
}
