package guest

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

const (
	refusePort  = 9200 // a node that is meant not to start
	refuseLimit = 180  // seconds that it may take to say so
	littleLock  = 64 * kib
)

// refusal is a start with RDMA on that cannot be honoured.
type refusal struct {
	name   string
	before string // shell lines on the machine, and what undoes them
	after  string
	prefix string // in front of the server
	env    []string
	says   []string // what is wrong, and what to do about it
}

func refusals() []refusal {
	return []refusal{
		{name: "no device", before: "rdma link delete rxe0", after: "rdma link add rxe0 type rxe netdev eth0",
			says: []string{"OBJ_RDMA_INTERNODE"}},
		{name: "a device that is not there", env: []string{"OBJ_RDMA_DEVICES=mlx5_7"},
			says: []string{"OBJ_RDMA_DEVICES", "mlx5_7", "rxe0"}},
		{name: "an address that the device does not have", env: []string{"OBJ_RDMA_DEVICES=rxe0@192.0.2.1"},
			says: []string{"OBJ_RDMA_DEVICES", "192.0.2.1"}},
		{name: "too little memory may be locked", prefix: withoutLock(littleLock),
			says: []string{"memlock", "65536"}},
		{name: "no library", prefix: "unshare -m bash -c 'for f in /usr/lib/*/libibverbs.so.1*; do mount --bind /dev/null $f; done; exec \"$@\"' --",
			says: []string{"libibverbs"}},
	}
}

// testRefusals: with RDMA on, a node whose machine cannot do it does not start, and says what to do.
//
// They start at one time: the one that changes its machine on one, the others on the other.
func testRefusals(t *testing.T, c *cluster) {
	for i, r := range refusals() {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			m := c.machines[0]
			if r.before != "" {
				m = c.machines[1]
				m.must(t, r.before)
				defer func() {
					m.must(t, r.after)
					m.waitActive(t)
				}()
			}
			folder := fmt.Sprintf("/tmp/refused%d", i)
			server := m.server("refused", refusePort+i*portsOf, folder)
			line := fmt.Sprintf("rm -rf %s; mkdir -p %s; timeout %d %s %s", folder, folder, refuseLimit, r.prefix, strings.Join(server.Argv(), " "))
			begun := time.Now()
			out, err := m.shell(line, append([]string{"OBJ_RDMA_INTERNODE=on"}, r.env...)...)
			if err == nil || strings.Contains(err.Error(), "exit status 124") {
				t.Fatalf("after %s: %v, expected the start to be refused: %s", time.Since(begun).Round(time.Second), err, out)
			}
			for _, want := range r.says {
				if !strings.Contains(strings.ToLower(out), strings.ToLower(want)) {
					t.Errorf("the refusal does not name %s:\n%s", want, out)
				}
			}
		})
	}
}

// waitActive waits until rxe0 is there and its port is up.
func (m *machine) waitActive(t *testing.T) {
	t.Helper()
	testwait.AwaitWithin(t, settleLimit, "rxe0 to be active", func() error {
		out, err := m.shell("cat /sys/class/infiniband/rxe0/ports/1/state")
		if err == nil && !strings.Contains(out, "ACTIVE") {
			err = fmt.Errorf("read %q", out)
		}
		return err
	})
}

// testRequire: a node that must not use TCP for large shards fails those puts while the link is down, in time and with
// an error, and small ones go on. It is the last of the tests that need the cluster: the node stays as it is.
func testRequire(t *testing.T, b *base) {
	c, n := b.c, b.c.nodes[0]
	if err := n.end(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	c.env = append(settings(), "OBJ_RDMA_FALLBACK=require")
	if err := c.start(n, unlimitedCap); err != nil {
		t.Fatal(err)
	}
	c.waitReady(t, n)
	b.carries(t, n)
	down, up := on("2", "ip link set eth0 down"), on("2", "ip link set eth0 up")
	if err := down(t, c); err != nil {
		t.Fatal(err)
	}
	before, err := n.metrics()
	if err != nil {
		t.Fatal(err)
	}
	err = b.cl.put(requestLimit, n, "require-large", body{b.noise, b.probe.Add(1), probeSize})
	var status *statusError
	if !errors.As(err, &status) || status.status < 500 || errors.As(err, new(*lateError)) {
		t.Errorf("a large put while the link is down: read %v, expected an answer of 5xx in time", err)
	}
	small := body{b.noise, b.probe.Add(1), 100 * kib}
	if err := b.cl.put(requestLimit, n, "require-small", small); err != nil {
		t.Errorf("a small put while the link is down: %v", err)
	}
	now, err := n.metrics()
	if err != nil {
		t.Fatal(err)
	}
	if got, most := now.minus(before).carried("tcp", "put"), 3*shardLen(small.size); got > most {
		t.Errorf("%d bytes by tcp, expected at most the %d of the small put", got, most)
	}
	if err := up(t, c); err != nil {
		t.Fatal(err)
	}
	b.carries(t, n)
	if err := b.cl.get(requestLimit, n, "require-small", small); err != nil {
		t.Error(err)
	}
}
