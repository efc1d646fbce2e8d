package s3rdma

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"objstore/internal/test/cuobject"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// TestRequestsOfCuObjectClients needs nothing from NVIDIA: the Go client makes the tokens.
// nvidia_test.go runs the same cases with the genuine library.
func TestRequestsOfCuObjectClients(t *testing.T) {
	needDevice(t)
	program, err := testcluster.Build("objstore/e2e/internal/tokendriver")
	must.Succeed(t, err)
	runCuObjectCases(t, program)
}

// runCuObjectCases runs a driver of package cuobject against a node with one port of each link layer.
func runCuObjectCases(t *testing.T, program string) {
	c := start(t, 1, double.EnvDevices+"=mlx5_0@10.77.0.1,mlx5_1@/lid=1",
		"OBJ_S3_RDMA_INFINIBAND=trusted", "OBJ_S3_RDMA_PROXIES=none")
	c.bucket(c.client(0, nil), "bucket")
	c.awaitFailedSelfTests(0)

	roce := c.startCuObject(program, "mlx5_0@"+clientAddr, clientAddr)
	infiniBand := c.startCuObject(program, "mlx5_0@/lid=10", "mlx5_0")
	byName := c.startCuObject(program, "mlx5_0@"+clientAddr, "mlx5_0")
	run := func(name string, cl *cuobject.Client, nodeDevice string, test func(cuObjectCase)) {
		t.Run(name, func(t *testing.T) {
			sub := *c
			sub.t = t
			test(cuObjectCase{&sub, cl, nodeDevice, testrand.Stream(t)})
		})
	}
	onBoth := func(name string, test func(cuObjectCase)) {
		run("RoCE/"+name, roce, "mlx5_0", test)
		run("InfiniBand/"+name, infiniBand, "mlx5_1", test)
	}
	onBoth("PUT and GET", cuObjectCase.putAndGet)
	onBoth("range", cuObjectCase.getRange)
	onBoth("multipart", cuObjectCase.multipart)
	onBoth("declined GET", cuObjectCase.declinedGet)
	onBoth("failed READ", cuObjectCase.failedRead)
	onBoth("failed WRITE", cuObjectCase.failedWrite)
	run("RoCE/device name", byName, "", cuObjectCase.refusedDeviceName)

	c.nodeFaults(0, "down any 0 -1")
	c.poll("both ports to go down", func() error {
		if up := c.metric(0, "objstore_s3_rdma_port_up"); up != 0 {
			return errorf("%v ports are up", up)
		}
		return nil
	})
	onBoth("declined PUT", cuObjectCase.declinedPut)
}

// startCuObject starts a client with the manual's cufile.json, in which it lists adapter.
func (c *cluster) startCuObject(program, devices, adapter string) *cuobject.Client {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), hangs)
	c.t.Cleanup(cancel)
	cl, err := cuobject.Start(ctx, cuobject.Config{
		Program: program, Dir: c.t.TempDir(), Adapter: adapter,
		Env:      double.Env([]string{"PATH=" + os.Getenv("PATH")}, double.Lib(), c.fabric, devices),
		Endpoint: c.nodes[0].url(), AccessKey: c.accessKey, SecretKey: c.secretKey,
	})
	must.Succeed(c.t, err)
	c.t.Cleanup(func() { must.Succeed(c.t, cl.Close()) })
	return cl
}

// cuObjectBytes takes several work requests, and ends inside a page.
const cuObjectBytes = 3<<20 + 17

type cuObjectCase struct {
	*cluster
	cuobj      *cuobject.Client
	nodeDevice string // the node's adapter that must serve this client
	source     io.Reader
}

func (c cuObjectCase) putAndGet() {
	for _, size := range []int{1, cuObjectBytes} {
		body := random(c.source, size)
		c.expect("200/200", "read", size, c.putting(body))
		c.expectStored(body)
		c.expectData(c.expect("200/200", "write", size, c.getting("", size)), body)
	}
}

func (c cuObjectCase) getRange() {
	body := c.stored()
	got := c.expect("206/206", "write", 2_000_000, c.getting("101-2000100", 2_000_000))
	c.expectData(got, body[101:2_000_101])
}

func (c cuObjectCase) multipart() {
	const partBytes = 5 << 20
	body := random(c.source, partBytes+cuObjectBytes)
	upload, err := c.cuobj.StartUpload("bucket", "key")
	must.Succeed(c.t, err)
	for _, part := range [][]byte{body[:partBytes], body[partBytes:]} {
		c.expect("200/200", "read", len(part), func() (cuobject.Result, error) {
			return upload.PutPart(part)
		})
	}
	must.Succeed(c.t, upload.Complete())
	c.expectStored(body)
	c.expectData(c.expect("200/200", "write", len(body), c.getting("", len(body))), body)
}

// declinedGet offers a buffer that is one byte too small. The next request uses RDMA again.
func (c cuObjectCase) declinedGet() {
	body := c.stored()
	c.expectData(c.expect("501/501/window 200", "write", 0, c.getting("", len(body)-1)), body)
	c.expectData(c.expect("200/200", "write", len(body), c.getting("", len(body))), body)
}

func (c cuObjectCase) declinedPut() {
	body := random(c.source, cuObjectBytes)
	c.expect("501/501/port_down 200", "read", 0, c.putting(body))
	c.expectStored(body)
}

func (c cuObjectCase) failedRead() {
	body := random(c.source, cuObjectBytes)
	c.nodeFaults(0, "error read 12 1") // IBV_WC_RETRY_EXC_ERR
	c.expect("500/500/no_answer 200/200", "read", len(body), c.putting(body))
	c.expectStored(body)
}

func (c cuObjectCase) failedWrite() {
	body := c.stored()
	c.nodeFaults(0, "error write 12 1")
	got := c.expect("500/500/no_answer 200/200", "write", len(body), c.getting("", len(body)))
	c.expectData(got, body)
}

// refusedDeviceName has a client that lists a RoCE adapter by name, so cuFile uses the link-local
// GID. The refusal has no x-amz-rdma-reply, and the client stops offering RDMA.
func (c cuObjectCase) refusedDeviceName() {
	body := random(c.source, cuObjectBytes)
	refusal := string(c.expect("403 200", "read", 0, c.putting(body)).Responses[0].Body)
	if !strings.Contains(refusal, "link-local") || !strings.Contains(refusal, "rdma_dev_addr_list") {
		c.t.Errorf("the refusal does not name the cause and the setting: %s", refusal)
	}
	c.expectData(c.expect("200", "write", 0, c.getting("", len(body))), body)
}

type cuObjectRequest func() (cuobject.Result, error)

func (c cuObjectCase) putting(body []byte) cuObjectRequest {
	return func() (cuobject.Result, error) { return c.cuobj.Put("bucket", "key", body) }
}

func (c cuObjectCase) getting(byteRange string, size int) cuObjectRequest {
	return func() (cuobject.Result, error) { return c.cuobj.Get("bucket", "key", byteRange, size) }
}

// expect runs a request. It checks the responses, each written as STATUS[/REPLY[/REASON]], and that
// the device moved rdmaBytes with the verb op. A failed attempt may move some bytes besides.
func (c cuObjectCase) expect(responses, op string, rdmaBytes int, request cuObjectRequest) cuobject.Result {
	c.t.Helper()
	before, err := double.Accesses(c.fabric)
	must.Succeed(c.t, err)
	result, err := request()
	must.Succeed(c.t, err)
	var got []string
	for _, r := range result.Responses {
		got = append(got, strings.ReplaceAll(fmt.Sprintf("%d/%s/%s", r.Status, r.Reply, r.Reason), "/-", ""))
	}
	if strings.Join(got, " ") != responses || result.RDMA != (rdmaBytes > 0) {
		c.t.Fatalf("got the responses %q (RDMA: %v), expected %q", got, result.RDMA, responses)
	}

	after, err := double.Accesses(c.fabric)
	must.Succeed(c.t, err)
	moved, failed := 0, false
	for _, a := range after[len(before):] {
		if a.Transport != "dc" || a.Requester.Device != c.nodeDevice {
			c.t.Errorf("expected DC requests from %q, got %+v", c.nodeDevice, a)
		}
		if a.Op == op { // a READ during a GET is the node's read-back check
			moved += int(a.Bytes)
			failed = failed || a.Status != 0
		}
	}
	if failed != strings.HasPrefix(responses, "500") || moved < rdmaBytes || (moved > rdmaBytes && !failed) {
		c.t.Errorf("the device moved %d bytes (failure: %v), expected %d", moved, failed, rdmaBytes)
	}
	return result
}

// stored puts a new object over HTTP and returns its body.
func (c cuObjectCase) stored() []byte {
	body := random(c.source, cuObjectBytes)
	c.put("key", body)
	return body
}

func (c cuObjectCase) expectStored(want []byte) {
	c.t.Helper()
	if status, got := c.get(0, "key"); status != 200 || !bytes.Equal(got, want) {
		c.t.Errorf("a GET over HTTP gave status %d and %d bytes that are not the body", status, len(got))
	}
}

func (c cuObjectCase) expectData(got cuobject.Result, want []byte) {
	c.t.Helper()
	if !bytes.Equal(got.Data, want) {
		c.t.Errorf("received %d bytes that differ from the %d stored", len(got.Data), len(want))
	}
}
