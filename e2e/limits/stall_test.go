package limits

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"objstore/internal/edge/batchget"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

const stalledConnections = 2000

// wireForm returns a request as it is sent.
func wireForm(t *testing.T, req *http.Request) []byte {
	var raw bytes.Buffer
	must.Succeed(t, req.Write(&raw))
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

// stall opens connections that send the same bytes and never read, until the test ends.
func stall(t *testing.T, addr string, sent []byte, count int) {
	var conns []*net.TCPConn
	var writers sync.WaitGroup
	t.Cleanup(func() {
		for _, conn := range conns {
			conn.Close()
		}
		writers.Wait()
	})
	for range count {
		conn, err := net.DialTimeout("tcp", strings.TrimPrefix(addr, "http://"), patience.Limit)
		must.Succeed(t, err)
		tcp := conn.(*net.TCPConn)
		conns = append(conns, tcp)
		must.Succeed(t, cmp.Or(tcp.SetReadBuffer(4<<10), tcp.SetWriteBuffer(64<<10), tcp.SetLinger(0)))
		writers.Go(func() { _, _ = tcp.Write(sent) }) // the node may refuse it half-way
	}
}

// awaitQuiet waits until the node has taken in what it will of the stalled requests.
func (n *node) awaitQuiet(t *testing.T) {
	var before, quiet int64
	testwait.AwaitWithin(t, 3*patience.Limit, "a quiet node", func() error {
		counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Nodes[0].PID))
		must.Succeed(t, err)
		var read, written int64
		_, err = fmt.Sscanf(string(counters), "rchar: %d\nwchar: %d", &read, &written)
		must.Succeed(t, err)
		quiet++
		if read+written-before > 16<<10 {
			quiet = 0
		}
		before = read + written
		if quiet < 3 {
			return fmt.Errorf("it has moved %d bytes", before)
		}
		return nil
	})
}

// checkStall stalls connections to addr after the bytes sent. Meanwhile, another user's requests,
// root's commands and the further checks must succeed at once, within the node's memory.
func checkStall(t *testing.T, n *node, addr string, sent []byte, also ...func()) {
	checkBystanders(t, n, func() { stall(t, addr, sent, stalledConnections) }, also)
}

// checkEveryStall is checkStall for all stalls of a route at once. Those that make the node work
// come first, and are enough to fill the user's connections or, with long bodies, its buffers.
func checkEveryStall(t *testing.T, n *node, r route, staller user, also ...func()) {
	req := r.prepare(t, n)(staller)
	stalls, rest := stallsOf(wireForm(t, req)), stalledConnections
	count := min(cmp.Or(r.callers, 1400), max(48, 8<<20/len(stalls["unread"])))
	checkBystanders(t, n, func() {
		for _, name := range []string{"unread", "late"} {
			if sent, ok := stalls[name]; ok {
				stall(t, req.URL.Host, sent, count)
				rest -= count
			}
		}
		stall(t, req.URL.Host, stalls["early"], max(rest, 100))
	}, also)
}

func checkBystanders(t *testing.T, n *node, beginStalls func(), also []func()) {
	var other user
	other.accessKey, other.secretKey, _ = strings.Cut(n.once("the bystander", func() string {
		u := n.addUser(t, "bystander", "s3-admin")
		return u.accessKey + " " + u.secretKey
	}), " ")
	bucket := n.emptyBucket(t, "bystander")
	beginStalls()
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
	n.checkPeak(t)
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

// checkStalls stalls each route in every way. Outside soak it tries only the stalls that inCI names,
// as ROUTE/STALL.
func checkStalls(t *testing.T, n *node, staller user, routes []route, inCI ...string) {
	for _, name := range inCI {
		t.Run(name, func(t *testing.T) {
			i := slices.IndexFunc(routes, func(r route) bool { return r.name == path.Dir(name) })
			if i < 0 {
				t.Fatal("there is no such route")
			}
			req := routes[i].prepare(t, n)(staller)
			checkStall(t, n, req.URL.Host, stallsOf(wireForm(t, req))[path.Base(name)])
		})
	}
	t.Run("every", func(t *testing.T) {
		testcluster.Soak(t)
		for _, r := range routes {
			t.Run(r.name, func(t *testing.T) { checkEveryStall(t, n, r, staller) })
		}
	})
}

// CI leaves stalled uploads and downloads to e2e/crowd, where they also hold resources of other nodes.
func TestStalledS3RoutesLeaveRoomForOthers(t *testing.T) {
	t.Parallel()
	n := startNode(t, "OBJ_IDLE_TIMEOUT=1h")
	checkStalls(t, n, n.addUser(t, "staller", "s3-admin"), s3Routes(t), "DeleteObjects/early")
}

// Stalled transfers also hold connections to other nodes, and buffers there.
func TestStalledTransfersLeaveRoomInACluster(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	n := startFirstOf(t, 4, "OBJ_IDLE_TIMEOUT=1h")
	transfers := slices.DeleteFunc(s3Routes(t), func(r route) bool { return r.name != "PutObject" && r.name != "GetObject" })
	checkStalls(t, n, n.addUser(t, "staller", "s3-admin"), transfers)
}

// openHead is the head of a request, without its end.
const openHead = "POST /bystander HTTP/1.1\r\nHost: h\r\nContent-Length: 99999\r\n"

func largestHead() string { return openHead + repeat(390, "%080d:\n") }

func TestStalledStrangersLeaveRoomForOthers(t *testing.T) {
	t.Parallel()
	n := startNode(t, "OBJ_IDLE_TIMEOUT=1h")
	s3, admin := n.Nodes[0].S3, n.Nodes[0].Admin
	forged := n.signed(request{method: http.MethodPut, path: "/bystander/key", body: make([]byte, 1<<20)})(
		user{accessKey: n.root.accessKey, secretKey: "wrong"})
	forged.Header.Del("X-Amz-Content-Sha256") // so that only the body can disprove the signature
	forged.Header.Set("Authorization", strings.Replace(forged.Header.Get("Authorization"), "x-amz-content-sha256;", "", 1))
	withTarget := func(target string) string { return strings.Replace(openHead, "/bystander", target, 1) + "\r\n" }
	for _, c := range []struct {
		name, addr, sent string
		inCI             bool
	}{
		{"silent", s3, "", true},
		{"silent on the admin port", admin, "", false},
		{"idle", s3, "GET /-/live HTTP/1.1\r\nHost: h\r\n\r\n", false},
		{"refused", s3, openHead + "\r\n", false},
		{"tiny headers", s3, openHead + repeat(5000, "%x:\n"), false},
		{"largest headers", s3, largestHead(), false},
		{"many trailers", s3,
			openHead + "Transfer-Encoding: chunked\r\nTrailer: " + repeat(7000, "%x,") + "\r\n\r\n", false},
		{"empty parameters", s3, withTarget("/bystander?" + strings.Repeat("&", 30_000)), false},
		{"longest key", s3, withTarget("/bystander/" + strings.Repeat("'", 30_000)), false},
		{"tiny headers in a form", s3,
			openHead + "Content-Type: multipart/form-data; boundary=b\r\n\r\n--b\r\n" + repeat(1600, "%x:\n"), false},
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

func TestTheLogNamesTheUserThatHasItsShareOfConnections(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	put := n.signed(request{method: http.MethodPut, path: n.emptyBucket(t, "bucket") + "/key", body: []byte("body")})
	raw := wireForm(t, put(n.addUser(t, "staller", "s3-admin")))
	stall(t, n.Nodes[0].S3, stallsOf(raw)["early"], 1345) // one more than its share
	line := regexp.MustCompile(`staller\W+ has its share of the port's connections`)
	testwait.Await(t, "the refusal's log line", func() error {
		for _, file := range n.Logs() {
			if log, err := os.ReadFile(file); err == nil && line.Match(log) {
				return nil
			}
		}
		return fmt.Errorf("no log matches %s", line)
	})
}
