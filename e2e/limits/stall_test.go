package limits

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"objstore/internal/batchget"
	"objstore/internal/patience"
	"objstore/internal/testcluster"
)

const stalledConnections = 2000

// wireForm returns a request as it is sent.
func wireForm(t *testing.T, req *http.Request) []byte {
	var raw bytes.Buffer
	check(t, req.Write(&raw))
	return raw.Bytes()
}

// stallsOf returns, by name, what a client may have sent of a complete request when it stalls.
func stallsOf(raw []byte) map[string][]byte {
	head, body, _ := bytes.Cut(raw, []byte("\r\n\r\n"))
	if len(body) == 0 {
		announced := strings.Replace(string(head), "\r\nContent-Length: 0", "", 1) + "\r\nContent-Length: 9\r\n\r\n"
		return map[string][]byte{"early": []byte(announced), "unread": raw}
	}
	stalls := map[string][]byte{"early": raw[:len(raw)-len(body)+min(1000, len(body)/2)], "unread": raw}
	if len(body) > 2000 {
		stalls["late"] = raw[:len(raw)-len(body)/3]
	}
	return stalls
}

// stall opens connections that send the same bytes and never read, until end is called.
func stall(t *testing.T, addr string, sent []byte, count int) (end func()) {
	var conns []*net.TCPConn
	var writers sync.WaitGroup
	end = func() {
		for _, conn := range conns {
			conn.Close()
		}
		writers.Wait()
	}
	t.Cleanup(end)
	for range count {
		conn, err := net.DialTimeout("tcp", strings.TrimPrefix(addr, "http://"), patience.Limit)
		check(t, err)
		tcp := conn.(*net.TCPConn)
		conns = append(conns, tcp)
		check(t, cmp.Or(tcp.SetReadBuffer(4<<10), tcp.SetWriteBuffer(64<<10), tcp.SetLinger(0)))
		writers.Go(func() { _, _ = tcp.Write(sent) }) // the node may refuse it half-way
	}
	return end
}

// awaitQuiet waits until the node has taken in what it will of the stalled requests.
func (n *node) awaitQuiet(t *testing.T) {
	var before, quiet int64
	check(t, testcluster.Poll(t.Context(), 3*patience.Limit, "a quiet node", func() error {
		counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Nodes[0].PID))
		check(t, err)
		var read, written int64
		_, err = fmt.Sscanf(string(counters), "rchar: %d\nwchar: %d", &read, &written)
		check(t, err)
		if quiet++; read+written-before > 16<<10 {
			quiet = 0
		}
		if before = read + written; quiet < 3 {
			return fmt.Errorf("it has moved %d bytes", before)
		}
		return nil
	}))
}

// checkStall stalls connections to addr after the bytes sent. Meanwhile, another user's requests,
// root's commands and the further checks must succeed at once, within the node's memory.
func checkStall(t *testing.T, n *node, addr string, sent []byte, also ...func()) {
	var other user
	other.accessKey, other.secretKey, _ = strings.Cut(n.once("the bystander", func() string {
		u := n.addUser(t, "bystander", "s3-admin")
		return u.accessKey + " " + u.secretKey
	}), " ")
	bucket := n.emptyBucket(t, "bystander")
	defer stall(t, addr, sent, stalledConnections)()
	n.awaitQuiet(t)

	n.client.CloseIdleConnections()
	n.useS3(t, other, bucket)
	n.useS3(t, n.root, bucket)
	n.signIn(t, other)
	for _, command := range []string{"disable", "enable"} {
		if out, err := n.Run(t.Context(), "admin", "user", command, "bystander", "--dir", n.Dir); err != nil {
			t.Fatalf("admin user %s: %v: %s", command, err, out)
		}
	}
	for _, further := range also {
		further()
	}
	peak := n.peakMiB(t)
	if t.Logf("peak of %d MiB", peak); peak >= promisedMiB {
		t.Errorf("the node used %d MiB, expected less than %d", peak, promisedMiB)
	}
}

// useS3 sends requests that need every pool of the S3 port. It retries none.
func (n *node) useS3(t *testing.T, u user, bucket string) {
	for _, size := range []int{200 << 10, 3 << 20} {
		body := bytes.Repeat([]byte("data"), size/4)
		n.must(t, u, request{method: http.MethodPut, path: bucket + "/key", body: body})
		if got := n.must(t, u, request{method: http.MethodGet, path: bucket + "/key"}); !bytes.Equal(got, body) {
			t.Errorf("a GET of %d bytes returned %d others", size, len(got))
		}
	}
	for _, r := range []request{
		{method: http.MethodGet, path: bucket, query: "list-type=2"},
		{method: http.MethodPost, path: bucket, query: batchget.Query, body: []byte(`{"entries":[{"key":"key"}]}`)},
		{method: http.MethodPost, path: bucket, query: "delete", body: []byte("<Delete><Object><Key>key</Key></Object></Delete>")},
		{method: http.MethodPost, path: "/", service: "sts", body: []byte("Action=GetCallerIdentity"),
			header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"}},
		{method: http.MethodGet, path: "/-/ready", anonymous: true},
	} {
		n.must(t, u, r)
	}
}

// checkStalls runs checkStall for each way in which a user can stall each route. inCI names those
// that also run outside soak, as ROUTE/STALL.
func checkStalls(t *testing.T, n *node, staller user, routes []route, inCI ...string) {
	for _, r := range routes {
		t.Run(r.name, func(t *testing.T) {
			if !slices.ContainsFunc(inCI, func(name string) bool { return strings.HasPrefix(name, r.name+"/") }) {
				testcluster.Soak(t)
			}
			req := r.prepare(t, n)(staller)
			stalls := stallsOf(wireForm(t, req))
			for _, name := range slices.Sorted(maps.Keys(stalls)) {
				t.Run(name, func(t *testing.T) {
					if !slices.Contains(inCI, r.name+"/"+name) {
						testcluster.Soak(t)
					}
					checkStall(t, n, req.URL.Host, stalls[name])
				})
			}
		})
	}
}

func TestStalledS3RoutesLeaveRoomForOthers(t *testing.T) {
	n := startNode(t, "OBJ_IDLE_TIMEOUT=1h")
	checkStalls(t, n, n.addUser(t, "staller", "s3-admin"), s3Routes(t),
		"PutObject/early", "DeleteObjects/early", "AssumeRole/late")
}

// Stalled transfers also hold connections to other nodes, and buffers there.
func TestStalledTransfersLeaveRoomInACluster(t *testing.T) {
	testcluster.Soak(t)
	n := startFirstOf(t, 4, "OBJ_IDLE_TIMEOUT=1h")
	transfers := slices.DeleteFunc(s3Routes(t), func(r route) bool { return r.name != "PutObject" && r.name != "GetObject" })
	checkStalls(t, n, n.addUser(t, "staller", "s3-admin"), transfers)
}

func TestStalledStrangersLeaveRoomForOthers(t *testing.T) {
	n := startNode(t, "OBJ_IDLE_TIMEOUT=1h")
	s3, admin := n.Nodes[0].S3, n.Nodes[0].Admin
	forged := n.signed(request{method: http.MethodPut, path: "/bystander/key", body: make([]byte, 1<<20)})(
		user{accessKey: n.root.accessKey, secretKey: "wrong"})
	forged.Header.Del("X-Amz-Content-Sha256") // so that only the body can disprove the signature
	forged.Header.Set("Authorization", strings.Replace(forged.Header.Get("Authorization"), "x-amz-content-sha256;", "", 1))
	const head = "POST /bystander HTTP/1.1\r\nHost: h\r\nContent-Length: 99999\r\n"
	for _, c := range []struct {
		name, addr, sent string
		inCI             bool
	}{
		{"silent", s3, "", true},
		{"silent on the admin port", admin, "", true},
		{"idle", s3, "GET /-/live HTTP/1.1\r\nHost: h\r\n\r\n", false},
		{"refused", s3, head + "\r\n", false},
		{"tiny headers", s3, head + repeat(5000, "%x:\n"), false},
		{"largest headers", s3, head + repeat(390, "%080d:\n"), false},
		{"tiny headers in a form", s3,
			head + "Content-Type: multipart/form-data; boundary=b\r\n\r\n--b\r\n" + repeat(1600, "%x:\n"), false},
		{"naming root's key", s3, string(stallsOf(wireForm(t, forged))["late"]), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !c.inCI {
				testcluster.Soak(t)
			}
			stall(t, c.addr, []byte(c.sent), 100) // with these, the S3 port is full too
			checkStall(t, n, c.addr, []byte(c.sent))
		})
	}
}

func TestTheLogNamesTheUserThatHoldsTheSlots(t *testing.T) {
	n := startNode(t, "OBJ_MAX_REQUESTS=8")
	put := n.signed(request{method: http.MethodPut, path: n.emptyBucket(t, "bucket") + "/key", body: []byte("body")})
	raw := wireForm(t, put(n.addUser(t, "staller", "s3-admin")))
	stall(t, n.Nodes[0].S3, stallsOf(raw)["early"], 7)
	line := regexp.MustCompile(`staller\W+ holds 6 of the 8 request slots`)
	check(t, testcluster.Poll(t.Context(), patience.Limit, "the refusal's log line", func() error {
		for _, path := range n.Logs() {
			if log, err := os.ReadFile(path); err == nil && line.Match(log) {
				return nil
			}
		}
		return fmt.Errorf("no log matches %s", line)
	}))
}
