package s3rdma

import (
	"flag"
	"net/http"
	"net/netip"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"objstore/client"
	"objstore/internal/edge/sigv4"
)

var isolationRounds = flag.Int("isolation", 0, "measure how a burst delays another client, in this many `rounds`")

const (
	burstAddr     = "10.77.0.12" // of mlx5_2, which exists only with -isolation
	burstRequests = 600
	burstBytes    = 100_000
)

// TestHowABurstDelaysAnotherClient is a benchmark. One client sends 600 GETs at once, with its rail
// working or silent, while another sends one GET after the other. It compares the slowest of those.
func TestHowABurstDelaysAnotherClient(t *testing.T) {
	if *isolationRounds == 0 {
		t.Skip("a measurement; -args -isolation 81 runs it")
	}
	c := start(t, 1, "OBJ_MAX_REQUESTS=2048")
	if out, err := exec.Command("ip", "addr", "add", burstAddr+"/24", "dev", "clients").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	bystander := c.client(0, nil)
	bursting := c.client(0, func(cfg *client.Config) { cfg.Device, cfg.Address = "mlx5_2", netip.MustParseAddr(burstAddr) })
	c.bucket(bystander, "bucket")
	c.put("there", random(seed(t), burstBytes))
	b, token := c.buffer(bystander, burstBytes), c.token(c.buffer(bursting, burstBytes), 0, burstBytes)

	var healthy, unreachable []time.Duration
	for round := range *isolationRounds {
		c.faults()
		c.poll("the bursting client to be served", func() error { return c.getAsBurst(token, "200") })
		healthy = append(healthy, c.slowestDuringBurst(bystander, b, token, "200"))
		c.faults("blackhole any 0 -1 mlx5_2")
		c.awaitBlackhole(bursting)
		unreachable = append(unreachable, c.slowestDuringBurst(bystander, b, token, "500"))
		t.Logf("round %d: %v beside a healthy burst, %v beside an unreachable one", round+1, healthy[round], unreachable[round])
	}
	slices.Sort(healthy)
	slices.Sort(unreachable)
	h, u := healthy[len(healthy)/2], unreachable[len(unreachable)/2]
	t.Logf("medians on the emulated device: %v and %v, ratio %.2f", h, u, u.Seconds()/h.Seconds())
	if u > h {
		t.Error("an unreachable client delays another more than a healthy one does")
	}
}

// awaitBlackhole makes this process read its faults, which it does before each command. A request
// would tell the node of the silence, and the burst must come as a surprise.
func (c *cluster) awaitBlackhole(cl *client.Client) { c.buffer(cl, 1) }

// getAsBurst sends one GET of the bursting client, and expects a reply header.
func (c *cluster) getAsBurst(token, reply string) error {
	a, err := c.raw(c.t.Context(), 0, burstAddr, http.MethodGet, "/bucket/there", "", sigv4.UnsignedPayload, "x-amz-rdma-token", token)
	if err == nil && a.reply != reply {
		return errorf("%v, expected the reply %s", a, reply)
	}
	return err
}

// slowestDuringBurst returns the longest that a GET of cl took while the burst lasted.
func (c *cluster) slowestDuringBurst(cl *client.Client, b *client.Buffer, token, reply string) (slowest time.Duration) {
	c.idle()
	errs, done := make([]error, burstRequests), make(chan struct{})
	var burst sync.WaitGroup
	for i := range errs {
		burst.Go(func() { errs[i] = c.getAsBurst(token, reply) })
	}
	go func() {
		burst.Wait()
		close(done)
	}()
	for running := true; running; {
		began := time.Now()
		if res, err := cl.Get(c.t.Context(), "bucket", "there", b, 0, 0); err != nil || !res.RDMA {
			c.t.Errorf("the other client: %+v, %v", res, err)
		}
		slowest = max(slowest, time.Since(began))
		select {
		case <-done:
			running = false
		default:
		}
	}
	if failed := slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(failed) > 0 {
		c.t.Errorf("%d requests of the burst got another answer, such as: %v", len(failed), failed[0])
	}
	return slowest
}
