package s3rdma

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"testing"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// envVictim makes this program a client that shows a token and lives until its input ends: endpoint and keys.
const envVictim = "S3RDMA_VICTIM"

// victim runs instead of the tests in a process that a test kills.
func victim() int {
	var cfg client.Config
	if _, err := fmt.Sscan(os.Getenv(envVictim), &cfg.Endpoint, &cfg.AccessKey, &cfg.SecretKey); err != nil {
		return 1
	}
	cfg.Device, cfg.Address = "mlx5_0", netip.MustParseAddr(clientAddr)
	cl, err := client.New(cfg)
	if err != nil {
		return 1
	}
	b, err := cl.Alloc(victimBytes)
	if err != nil {
		return 1
	}
	token, err := b.Token(0, victimBytes)
	if err != nil {
		return 1
	}
	fmt.Println(token)
	_, err = bufio.NewReader(os.Stdin).ReadString('\n')
	if err != nil {
		return 1
	}
	return 0
}

const victimBytes = 8 << 20

// slowly has that many bytes take 4.8 s, so that a busy machine, too, sees them on their way; a node posts for 5 s.
const slowly = "delay any 600 -1"

// startVictim returns a process with registered memory and its token.
func (c *cluster) startVictim() (*exec.Cmd, string) {
	c.t.Helper()
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(double.Env(os.Environ(), double.Lib(), c.fabric, "mlx5_0@"+clientAddr), fmt.Sprintf("%s=%s %s %s", envVictim, c.nodes[0].url(), c.accessKey, c.secretKey))
	if _, err := cmd.StdinPipe(); err != nil {
		c.t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	s := bufio.NewScanner(out)
	if !s.Scan() {
		c.t.Fatal("the client showed no token")
	}
	return cmd, s.Text()
}

func TestAClientOrServerThatDiesLeavesNothingHalf(t *testing.T) {
	r := testrand.Stream(t)
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	body := random(r, victimBytes)
	c.put("there", body)

	t.Run("a client that dies in the middle", func(t *testing.T) {
		for _, method := range []string{"GET", "PUT"} {
			c.faults(slowly)
			cmd, token := c.startVictim()
			path := "/bucket/there"
			if method == "PUT" {
				path = "/bucket/dead"
			}
			done := make(chan answer, 1)
			go func() { done <- c.do(method, path, token) }()
			c.poll("the transfer to begin", func() error {
				if free := c.metric(0, "objstore_s3_rdma_initiators_free"); free != 63 {
					return errorf("%v initiators are free", free)
				}
				return nil
			})
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			cmd.Wait()
			if a := <-done; a.status != 500 || a.etag != "" {
				t.Errorf("%s: %v, expected 500", method, a)
			}
			c.faults()
			c.idle()
		}
		c.absent("dead")
	})
	t.Run("a server that dies in the middle", func(t *testing.T) {
		b := c.buffer(c.probed(cl), victimBytes)
		copy(b.Bytes(), body)
		c.faults(slowly)
		done := make(chan error, 1)
		go func() {
			_, err := cl.Put(context.Background(), "bucket", "half", b, victimBytes)
			done <- err
		}()
		c.poll("the transfer to begin", func() error {
			if free := c.metric(0, "objstore_s3_rdma_initiators_free"); free != 63 {
				return errorf("%v initiators are free", free)
			}
			return nil
		})
		c.nodes[0].Kill()
		if err := <-done; err == nil {
			t.Error("the PUT succeeded")
		}
		c.faults()
		c.check(c.nodes[0].Start())
		c.check(c.servers.AwaitReady(t.Context()))
		c.absent("half")
		clear(b.Bytes())
		c.poll("a GET", func() error {
			res, err := cl.Get(context.Background(), "bucket", "there", b, 0, 0)
			if err == nil && (!res.RDMA || !bytes.Equal(b.Bytes(), body)) {
				t.Fatalf("%+v brought other bytes", res)
			}
			return err
		})
	})
}

func TestManyClientsOverRDMAAndHTTPReadWholeVersions(t *testing.T) {
	s := testrand.Stream(t)
	c := start(t, 1)
	c.bucket(c.client(0, nil), "bucket")
	const workers, rounds, size = 6, 8, 300_000
	// A version is one byte repeated, so that a mixture shows.
	var wg sync.WaitGroup
	for w := range workers {
		cl := c.client(0, func(cfg *client.Config) { cfg.HTTPOnly = w%3 == 2 })
		b := c.buffer(cl, size)
		var k [8]byte
		s.Read(k[:])
		rng := rand.New(rand.NewPCG(uint64(k[0])<<8|uint64(k[1]), uint64(w)))
		wg.Go(func() {
			for i := range rounds {
				key := fmt.Sprintf("key%d", rng.IntN(2))
				n := 1 + rng.IntN(size)
				for j := range b.Bytes()[:n] {
					b.Bytes()[j] = byte(1 + w*rounds + i)
				}
				if res, err := cl.Put(context.Background(), "bucket", key, b, n); err != nil || res.RDMA == (w%3 == 2) {
					t.Errorf("PUT: %+v, %v", res, err)
				}
				clear(b.Bytes())
				res, err := cl.Get(context.Background(), "bucket", key, b, 0, 0)
				if err != nil || res.RDMA == (w%3 == 2) {
					t.Errorf("GET: %+v, %v", res, err)
					continue
				}
				got := b.Bytes()[:res.Bytes]
				if len(bytes.Trim(got, string(got[:1]))) > 0 || len(bytes.TrimLeft(b.Bytes()[res.Bytes:], "\x00")) > 0 {
					t.Errorf("GET of %s brought parts of several versions", key)
				}
			}
		})
	}
	wg.Wait()
	c.idle()
	if served := c.metric(0, `objstore_s3_rdma_requests_total{op="PutObject",outcome="served",reason=""}`); served != 4*rounds {
		t.Errorf("%v PUTs were counted as served over RDMA, expected %d", served, 4*rounds)
	}
}

// A token in a request that was replayed or altered is as good as none.
func TestATokenThatIsNotSignedIsRefused(t *testing.T) {
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	b := c.buffer(cl, 1<<20)
	host := c.nodes[0].addr + ":9000"
	a, err := c.unsigned(host, c.token(b, 0, 1<<20), sigv4.UnsignedPayload)
	if err != nil || a.status != 403 || a.reply != "" {
		t.Errorf("%v, %v, expected 403 without a reply header", a, err)
	}
	c.absent("key")
}
