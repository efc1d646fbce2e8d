package s3

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/policy"
)

// BenchmarkAuthorizationOverhead compares the CPU time of a 4 KiB GET by root and by a user. Root meets no policy. The user has an
// identity policy of five statements, and the bucket a policy of four. Both servers run the real engine with its
// metadata in memory, and a minimal client over loopback is part of the time. A real node also pays for Raft and its
// drives, so its ratio is lower. One iteration is a pair of rounds; run it with -benchtime 200x.
func BenchmarkAuthorizationOverhead(b *testing.B) {
	s := startTeam(b)
	who := s.user(
		allowing("s3:ListAllMyBuckets s3:GetBucketLocation", "*"),
		allowing("s3:ListBucket", "bucket", onCondition("StringLike", policy.KeyPrefix, "home/${aws:username}/*")),
		allowing("s3:Get* s3:List*", "datasets/*"),
		allowing("s3:GetObject s3:PutObject s3:DeleteObject s3:AbortMultipartUpload", "bucket/home/${aws:username}/*"),
		denying("s3:DeleteObjectVersion s3:BypassGovernanceRetention", "*"))
	s.setBucketPolicy(
		denying("s3:*", "bucket/*", toEveryone, onCondition("NotIpAddress", policy.KeySourceIP, "127.0.0.0/8")),
		denying("s3:*", "bucket/*", toEveryone, onCondition("StringEquals", policy.KeySignatureVersion, "AWS")),
		allowing("s3:GetObject", "bucket/public/*", toEveryone),
		allowing("s3:GetObject s3:PutObject", "bucket/backup/*", `"Principal":{"AWS":"arn:aws:iam:::user/backup"}`))
	target := "/bucket/home/" + who.Name + "/2040/samples/000123.bin"
	s.expect(who, "(200)", "PUT "+target, strings.Repeat("x", 4096))

	plain := startTeam(b)
	plain.expect(plain.root, "(200)", "PUT "+target, strings.Repeat("x", 4096))

	without, with := getRound(b, plain, plain.root, target), getRound(b, s, who, target)
	var ratios []float64
	var base float64
	for b.Loop() {
		first := without()
		ratios, base = append(ratios, (with()+with())/(first+without())), base+first
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "cpu-ratio")
	b.ReportMetric(base/float64(len(ratios)), "cpu-µs/get")
	b.ReportMetric(0, "ns/op")
}

// getRound returns a function that repeats a GET on one connection and returns the CPU microseconds of one.
func getRound(b *testing.B, s *teamServer, who *iam.Identity, target string) func() float64 {
	var wire bytes.Buffer
	s.check(nil, s.build(who, "GET "+target, "").Write(&wire))
	conn, err := new(net.Dialer).DialContext(b.Context(), "tcp", s.Listener.Addr().String())
	s.check(conn, err)
	b.Cleanup(func() { conn.Close() })
	responses := bufio.NewReaderSize(conn, 16<<10)
	return func() float64 {
		const count = 200
		start := processCPU(b)
		for range count {
			_, err := conn.Write(wire.Bytes())
			succeed(b, err)
			res, err := http.ReadResponse(responses, nil)
			succeed(b, err)
			if n, err := io.Copy(io.Discard, res.Body); err != nil || n != 4096 || res.Body.Close() != nil {
				b.Fatal(res.Status, n, err)
			}
		}
		return (processCPU(b) - start).Seconds() * 1e6 / count
	}
}
