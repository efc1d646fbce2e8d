package s3

import (
	"bytes"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

// These tests send the three X-CuObj-* headers of versitygw 1.8.0's client.

var descriptorNames = []string{"x-cuobj-rdma-descr", "x-cuobj-content-length", "x-cuobj-remote-buf-start"}

const descriptorAddress = "139716164190208" // of rdmaToken

func descriptorOf(size int) []string {
	return []string{descriptorNames[0], tokenOf(size), descriptorNames[1], strconv.Itoa(size), descriptorNames[2], descriptorAddress}
}

// descriptorDo sends a request without a body, and signs those of the three headers that it has.
func (ts *testServer) descriptorDo(t *testing.T, method, target string, headers ...string) answer {
	t.Helper()
	r := ts.request(t, method, target, nil, headers...)
	signed := slices.DeleteFunc(append(slices.Clone(descriptorNames), "x-rdma-info"), func(name string) bool { return r.Header.Get(name) == "" })
	signer().Sign(r, authtest.Hash(nil), signed...)
	return ts.send(t, r)
}

func TestASignedDescriptorMovesBodies(t *testing.T) {
	mem := &memory{b: []byte("0123456789")}
	ts, _ := startRDMA(t, rdma.Config{}, mem)
	served := func(a answer, reply string, n int) {
		t.Helper()
		if r := a.rdma(); strconv.Itoa(r.status) != reply || r.reply != reply || r.bytes() != n || r.body != 0 {
			t.Errorf("%s %s: %+v %s, expected reply %s for %d bytes", a.Request.Method, a.Request.URL, r, a.body, reply, n)
		}
	}
	served(ts.descriptorDo(t, "PUT", "/bucket/key?x-id=PutObject", descriptorOf(10)...), "200", 10)
	ts.expectContent(t, "/bucket/key", "0123456789")
	served(ts.descriptorDo(t, "PUT", "/bucket/parts?partNumber=1&uploadId="+startUpload(t, ts, "parts"), descriptorOf(10)...), "200", 10)
	served(ts.descriptorDo(t, "GET", "/bucket/key", append(descriptorOf(4), "Range", "bytes=6-9", rdma.HeaderTimeout, "30")...), "206", 4)
	if string(mem.b) != "6789456789" || mem.seen.Token.String() != tokenOf(4) {
		t.Errorf("the memory holds %q after a transfer to %v", mem.b, mem.seen.Token)
	}

	presigned := ts.request(t, "GET", "/bucket/key", nil, descriptorOf(10)...)
	signer().Presign(presigned, time.Hour, descriptorNames...)
	served(ts.send(t, presigned), "200", 10)
	if a := ts.descriptorDo(t, "HEAD", "/bucket/key", descriptorOf(1)...); a.StatusCode != http.StatusOK || a.rdma().reply != "" {
		t.Errorf("a HEAD must ignore the token: %+v", a.rdma())
	}
}

func TestADescriptorNeedsAllThreeHeadersSigned(t *testing.T) {
	mem := &memory{b: []byte("0123456789")}
	ts, _ := startRDMA(t, rdma.Config{DeclineOK: true}, mem)
	ts.expectOK(t, "PUT", "/bucket/key", "old")
	query := url.Values{}
	for pair := range slices.Chunk(descriptorOf(10), 2) {
		query.Set(pair[0], pair[1])
	}
	for _, method := range []string{"GET", "PUT"} {
		for i, name := range descriptorNames {
			others := slices.Delete(slices.Clone(descriptorNames), i, i+1)
			signed, presigned := ts.request(t, method, "/bucket/key", nil, descriptorOf(10)...), ts.request(t, method, "/bucket/key", nil, descriptorOf(10)...)
			signer().Sign(signed, authtest.Hash(nil), others...)
			signer().Presign(presigned, time.Hour, others...)
			for _, a := range []answer{ts.send(t, signed), ts.send(t, presigned)} {
				if a.StatusCode != http.StatusNotImplemented || a.Header.Get(rdma.HeaderReason) != "unsigned" || !bytes.Contains(a.body, []byte(name)) {
					t.Errorf("%s with %s unsigned: %d %s", method, name, a.StatusCode, a.body)
				}
			}

			missing := ts.descriptorDo(t, method, "/bucket/key", slices.Delete(descriptorOf(10), 2*i, 2*i+2)...)
			if missing.StatusCode != http.StatusNotImplemented {
				t.Errorf("%s without %s: %d %s", method, name, missing.StatusCode, missing.body)
			}
		}
		if a := ts.doPresigned(t, method, "/bucket/key?"+query.Encode(), ""); a.StatusCode != http.StatusNotImplemented {
			t.Errorf("%s with the three in the query: %d %s", method, a.StatusCode, a.body)
		}
	}
	ts.expectContent(t, "/bucket/key", "old")
	if mem.seen.Direction != 0 {
		t.Error("a request reached the RDMA server")
	}
}

func TestARefusedDescriptorNeverLooksLikeSuccess(t *testing.T) {
	with := func(more ...string) []string { return append(descriptorOf(10), more...) }
	changed := func(i int, value string) []string { return slices.Replace(descriptorOf(10), 2*i+1, 2*i+2, value) }
	for _, c := range []struct {
		name    string
		headers []string
		off     bool
		server  rdma.Server
		status  int
		counted string
	}{
		{"a malformed token", changed(0, "junk"), false, &memory{}, 400, "malformed token"},
		{"another size", changed(1, "9"), false, &memory{}, 400, "malformed token"},
		{"another address", changed(2, "4096"), false, &memory{}, 400, "malformed token"},
		{"a foreign token", changed(0, strings.Repeat("a", 88)), false, &memory{}, 501, "declined foreign_token"},
		{"with x-amz-rdma-token", with(rdma.HeaderToken, tokenOf(10)), false, &memory{}, 501, "declined foreign_headers"},
		{"with x-rdma-info", with(rdma.HeaderInfo, tokenOf(10)), false, &memory{}, 501, "declined foreign_headers"},
		{"with an unknown header", with("X-CuObj-Offset", "1"), false, &memory{}, 501, "declined foreign_headers"},
		{"RDMA is off", with(), true, &memory{}, 501, "declined off"},
		{"no device", with(), false, nil, 501, "declined no_device"},
		{"another host's memory", with(), false, &memory{refuse: &rdma.Refusal{Reason: "address", Denied: true}}, 403, "denied address"},
		{"overload", with(), false, &memory{refuse: &rdma.Refusal{Reason: "busy", Overload: true}}, 503, "declined busy"},
	} {
		ts, v := startRDMA(t, rdma.Config{DeclineOK: true, Off: c.off}, c.server)
		ts.expectOK(t, "PUT", "/bucket/key", "old")
		for _, method := range []string{"GET", "PUT"} {
			a := ts.descriptorDo(t, method, "/bucket/key", c.headers...)
			if counted := v.take(); a.StatusCode != c.status || a.rdma().etag != "" || !strings.HasSuffix(counted, "Object "+c.counted) {
				t.Errorf("%s, %s: %d %s, counted as %q", c.name, method, a.StatusCode, a.body, counted)
			}
		}
		ts.expectContent(t, "/bucket/key", "old")
	}
}

func TestADescriptorNeedsTheRightToUseRDMA(t *testing.T) {
	s := startTeam(t)
	send := func(who *iam.Identity, code, line, body string) {
		t.Helper()
		r := s.build(nil, line, body, descriptorOf(4)...)
		if who != nil {
			signerOf(who).Sign(r, authtest.Hash([]byte(body)), descriptorNames...)
		}
		s.expectOf(code, r)
	}
	s.setBucketPolicy(allowing("s3:*", "bucket/*", toEveryone))
	banned := s.user(allowing("s3:*", "*"), denying(policy.ActionUseRDMA, "*"))
	for _, who := range []*iam.Identity{nil, banned} {
		send(who, accessDenied, "GET /bucket/key", "")
		send(who, accessDenied, "PUT /bucket/key", "")
	}
	send(banned, "(200)", postBatch, s.encode(batchOf("key"))) // its only entry is denied
	if asked := s.nic.take(); len(asked) > 0 {
		t.Error("a denied request reached the RDMA server")
	}

	networks := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
	limited := s.cluster.AddUser("limited", iam.Change{Grant: []iam.Grant{{Bucket: "bucket"}}, RDMANetworks: &networks})
	send(limited, "NotImplemented", "GET /bucket/key", "") // s.nic declines everything
	send(limited, "NotImplemented", postBatch, s.encode(batchOf("key")))
	if asked := s.nic.take(); len(asked) != 2 || slices.Contains(asked, nil) {
		t.Errorf("the RDMA server was given the networks %v", asked)
	}
}
