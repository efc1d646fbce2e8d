package s3rdma

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

//test:smoke
func TestFourNodesServeWholeObjectsRangesAndParts(t *testing.T) {
	r := testrand.Stream(t)
	c := start(t, 4)
	ctx := context.Background()
	cl, other := c.client(0, nil), c.client(1, nil)
	c.bucket(cl, "bucket")
	const n = 9<<20 + 11
	b := c.buffer(cl, n)
	body := random(r, n)
	copy(b.Bytes(), body)
	put, err := cl.Put(ctx, "bucket", "dir//key with ü", b, n)
	if err != nil || !put.RDMA {
		t.Fatalf("%+v, %v", put, err)
	}

	t.Run("ranges through another node", func(t *testing.T) {
		ob := c.buffer(other, n)
		for _, x := range []struct{ off, n int64 }{{0, 1}, {5, 65536}, {1<<20 - 1, 2}, {n - 7, 7}, {3, n - 3}, {0, n}} {
			clear(ob.Bytes())
			got, err := other.Get(ctx, "bucket", "dir//key with ü", ob, x.off, x.n)
			if err != nil || !got.RDMA || got.Bytes != x.n || got.Size != n || got.ETag != put.ETag {
				t.Errorf("%d bytes at %d: %+v, %v", x.n, x.off, got, err)
			} else if !bytes.Equal(ob.Bytes()[:x.n], body[x.off:x.off+x.n]) || len(bytes.TrimLeft(ob.Bytes()[x.n:], "\x00")) > 0 {
				t.Errorf("%d bytes at %d: memory does not hold exactly them", x.n, x.off)
			}
		}
	})
	t.Run("parts over RDMA and over HTTP in one upload", func(t *testing.T) {
		httpOnly := c.client(2, func(cfg *client.Config) { cfg.HTTPOnly = true })
		hb := c.buffer(httpOnly, n)
		id, err := cl.StartUpload(ctx, "bucket", "parts")
		if err != nil {
			t.Fatal(err)
		}
		var parts []client.Part
		var whole []byte
		for i, via := range []struct {
			cl   *client.Client
			b    *client.Buffer
			rdma bool
			n    int
		}{{cl, b, true, client.MinPart}, {httpOnly, hb, false, client.MinPart + 1}, {cl, b, true, 77}} {
			piece := random(r, via.n)
			whole = append(whole, piece...)
			copy(via.b.Bytes(), piece)
			p, res, err := via.cl.PutPart(ctx, "bucket", "parts", id, i+1, via.b, via.n)
			if err != nil || res.RDMA != via.rdma {
				t.Fatalf("part %d: %+v, %v", i+1, res, err)
			}
			parts = append(parts, p)
		}
		if _, err := cl.Complete(ctx, "bucket", "parts", id, parts); err != nil {
			t.Fatal(err)
		}
		big := c.buffer(other, len(whole))
		got, err := other.Get(ctx, "bucket", "parts", big, 0, 0)
		if err != nil || !got.RDMA || !bytes.Equal(big.Bytes(), whole) {
			t.Errorf("%+v, %v", got, err)
		}
		if status, over := c.get(3, "parts"); status != 200 || !bytes.Equal(over, whole) {
			t.Errorf("over HTTP: %d with %d bytes", status, len(over))
		}
		a, err := c.raw(ctx, 0, clientAddr, "GET", "/bucket/parts", "partNumber=2", sigv4.UnsignedPayload, "x-amz-rdma-token", c.token(b, 0, n))
		if err != nil || a.status != 206 || a.reply != "206" || a.bytes() != client.MinPart+1 || !bytes.Equal(b.Bytes()[:client.MinPart+1], whole[client.MinPart:2*client.MinPart+1]) {
			t.Errorf("the second part by its number: %v, %v", a, err)
		}
	})
	t.Run("an empty object", func(t *testing.T) {
		c.put("empty", nil)
		a := c.do("GET", "/bucket/empty", c.token(b, 0, n))
		if a.status != 200 || a.reply != "200" || a.count != "0" {
			t.Errorf("GET: %v", a)
		}
		if a := c.do("PUT", "/bucket/nothing", c.token(b, 0, 0)); a.status != 400 || a.reply != "" {
			t.Errorf("PUT of no bytes: %v, expected 400", a)
		}
		c.absent("nothing")
	})
	t.Run("a node that is killed", func(t *testing.T) {
		c.nodes[3].Kill()
		clear(b.Bytes())
		c.poll("a degraded GET", func() error {
			got, err := cl.Get(ctx, "bucket", "dir//key with ü", b, 0, 0)
			if err == nil && (!got.RDMA || !bytes.Equal(b.Bytes(), body)) {
				t.Fatalf("%+v brought other bytes", got)
			}
			return err
		})
		copy(b.Bytes(), body)
		c.poll("a degraded PUT", func() error {
			_, err := cl.Put(ctx, "bucket", "degraded", b, n)
			return err
		})
		if status, got := c.get(1, "degraded"); status != 200 || !bytes.Equal(got, body) {
			t.Errorf("over HTTP: %d with %d bytes", status, len(got))
		}
	})
	t.Run("admin info names the ports", func(t *testing.T) {
		cmd := c.inside(c.bin, "admin", "info", "--json", "--dir", c.nodes[0].dir)
		var info struct {
			S3RDMA []struct {
				State string `json:"state"`
				Ports []struct {
					Address string `json:"address"`
					MTU     int    `json:"rdma_mtu_bytes"`
				} `json:"ports"`
			} `json:"s3_rdma"`
		}
		var out []byte
		c.poll("the three running nodes to report", func() (err error) {
			if out, err = exec.Command(cmd[0], cmd[1:]...).Output(); err != nil {
				return err
			}
			info.S3RDMA = nil
			c.check(json.Unmarshal(out, &info))
			if len(info.S3RDMA) < 3 {
				return errorf("%d have reported", len(info.S3RDMA))
			}
			return nil
		})
		if len(info.S3RDMA) != 3 || info.S3RDMA[0].State != "serving" || len(info.S3RDMA[0].Ports) != 1 || info.S3RDMA[0].Ports[0].Address != "10.77.0.1" || info.S3RDMA[0].Ports[0].MTU != 4096 {
			t.Errorf("%s", out)
		}
	})
}

func TestClientsGoOnOverHTTPWhereTheServerDeclines(t *testing.T) {
	r := testrand.Stream(t)
	for _, env := range [][]string{{"OBJ_S3_RDMA=off"}, {"OBJ_S3_RDMA=off", "OBJ_S3_RDMA_DECLINE=ok"}} {
		c := start(t, 1, env...)
		cl := c.client(0, nil)
		c.bucket(cl, "bucket")
		const n = 1<<20 + 1
		b := c.buffer(cl, n)
		body := random(r, n)
		copy(b.Bytes(), body)
		if res, err := cl.Put(context.Background(), "bucket", "key", b, n); err != nil || res.RDMA {
			t.Errorf("%v: PUT: %+v, %v", env, res, err)
		}
		clear(b.Bytes())
		if res, err := cl.Get(context.Background(), "bucket", "key", b, 0, 0); err != nil || res.RDMA || !bytes.Equal(b.Bytes(), body) {
			t.Errorf("%v: GET: %+v, %v", env, res, err)
		}
		all, err := double.Accesses(c.fabric)
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range all {
			if a.By == c.nodes[0].Process.PID() {
				t.Errorf("%v: the server reached for memory: %+v", env, a)
			}
		}
		c.stop()
		c.nodes = nil
		exec.Command("ip", "link", "del", "clients").Run()
	}
}

func TestRulesAboutAddressesFollowTheirSettings(t *testing.T) {
	c := start(t, 1, "OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=10.77.0.8/29", "OBJ_S3_RDMA_DEVICES=mlx5_0:1@10.77.0.1")
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	b := c.buffer(cl, 1<<20)
	token := c.token(b, 0, 1<<20)
	a, err := c.raw(context.Background(), 0, mismatched, "PUT", "/bucket/key", "", sigv4.UnsignedPayload, "x-amz-rdma-token", token)
	if err != nil || a.status != 200 || a.reply != "200" {
		t.Errorf("through another address, with the memory in a listed network: %v, %v", a, err)
	}
	if a := c.do("PUT", "/bucket/forged", token[:len(token)-8]+"0a4d0040"); a.status != 403 {
		t.Errorf("memory in no listed network: %v, expected 403", a)
	}
	if a := c.do("PUT", "/bucket/forged", token[:len(token)-8]+"0a4d0001"); a.status != 403 {
		t.Errorf("memory at a node: %v, expected 403", a)
	}
	c.absent("forged")
}

func TestAMachineWhoseNamedPortIsNotThereDoesNotStart(t *testing.T) {
	fabric := needDevice(t)
	argv := (&testcluster.Node{Binary: testcluster.MustBinary(t), Host: "127.0.0.1", Dirs: []string{t.TempDir()}}).Argv()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = append(double.Env(testcluster.Environ(), double.Lib(), fabric, "mlx5_0@10.77.0.1"), "OBJ_S3_RDMA_DEVICES=mlx5_7", "OBJ_DRIVE_BALLAST_BYTES=4MiB")
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 2 || !strings.Contains(string(out), "mlx5_7") {
		t.Errorf("%v\n%s", err, testcluster.Tail(string(out)))
	}
}
