package guest

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/internal/test/testclient"
	"objstore/internal/test/testwait"
)

const metricsLimit = 60 * time.Second

// samples adds the questions of these tests to a node's metrics.
type samples testclient.Metrics

// metrics reads a node's.
func (n *node) metrics() (samples, error) {
	metrics, err := testclient.Scrape(&http.Client{Timeout: metricsLimit}, n.adm)
	return samples(metrics), err
}

// count is metrics for who cannot go on without: a scrape on a slow machine may need a second try.
func (n *node) count() (s samples, err error) {
	if err = testwait.Retry(metricsLimit, func() (err error) { s, err = n.metrics(); return err }); err != nil {
		err = fmt.Errorf("waiting %s for %s's metrics: %w", metricsLimit, n.name, err)
	}
	return s, err
}

func (n *node) counted(t *testing.T) samples {
	t.Helper()
	s, err := n.count()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// sum adds up the series of a metric whose labels have all of these, each in the form name="value".
func (s samples) sum(metric string, labels ...string) float64 {
	return testclient.Metrics(s).Sum(metric, labels...)
}

// total adds up over the nodes. Counters begin at 0 again when a node starts: compare only runs without.
func (c *cluster) total(t *testing.T) samples {
	t.Helper()
	return grown(nil, c.each(t))
}

// each reads the metrics of every node.
func (c *cluster) each(t *testing.T) []samples {
	t.Helper()
	out := make([]samples, len(c.nodes))
	err := all(c.nodes, func(n *node) (err error) {
		out[slices.Index(c.nodes, n)], err = n.count()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// grown adds up what was added in each node since before; nil is the start of them all. Of a node that was started again
// meanwhile it is what was added since.
func grown(before, after []samples) samples {
	out := samples{}
	for i, s := range after {
		if before != nil {
			s = s.minus(before[i])
		}
		for k, v := range s {
			out[k] += v
		}
	}
	return out
}

// carried is how many shard bytes of one operation went by a transport.
func (s samples) carried(transport, op string) int64 {
	return int64(s.sum("objstore_shard_bytes_total", `transport="`+transport+`"`, `op="`+op+`"`))
}

// minus returns what was added since before; a series that fell began again at 0.
func (s samples) minus(before samples) samples {
	out := samples{}
	for k, v := range s {
		if b := before[k]; b <= v {
			v -= b
		}
		if v != 0 {
			out[k] = v
		}
	}
	return out
}

// fallbacks returns what was sent by TCP although RDMA is on, by reason.
func (s samples) fallbacks() map[string]int64 {
	out := map[string]int64{}
	for k, v := range s {
		if name, labels, _ := strings.Cut(k, "{"); name == "objstore_shard_fallback_total" && v > 0 {
			out[strings.TrimSuffix(labels, "}")] += int64(v)
		}
	}
	return out
}

// device is what the kernel says of a machine's rxe0.
type device struct {
	received int64 // packets
	qps, mrs int   // open now, of all processes
}

var (
	packetsLine  = regexp.MustCompile(`rcvd_pkts (\d+)`)
	resourceLine = regexp.MustCompile(`(?m)qp (\d+) .*mr (\d+)`)
)

func (m *machine) device() (device, error) {
	out, err := m.shell("rdma -p statistic show link rxe0/1; rdma resource show rxe0")
	if err != nil {
		return device{}, err
	}
	p, r := packetsLine.FindStringSubmatch(out), resourceLine.FindStringSubmatch(out)
	if p == nil || r == nil {
		return device{}, fmt.Errorf("machine %s: rdma: read %q, expected rcvd_pkts, qp and mr", m.name, out)
	}
	var d device
	d.received, err = strconv.ParseInt(p[1], 10, 64)
	if err == nil {
		d.qps, err = strconv.Atoi(r[1])
	}
	if err == nil {
		d.mrs, err = strconv.Atoi(r[2])
	}
	return d, err
}

// devices reads both machines'.
func (c *cluster) devices(t *testing.T) (sum device) {
	t.Helper()
	var mu sync.Mutex
	err := all(c.machines, func(m *machine) error {
		d, err := m.device()
		mu.Lock()
		defer mu.Unlock()
		sum.received, sum.qps, sum.mrs = sum.received+d.received, sum.qps+d.qps, sum.mrs+d.mrs
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

// holders says which process holds how many queue pairs and memory regions, for a message.
func (c *cluster) holders() string {
	var out strings.Builder
	for _, n := range c.nodes {
		fmt.Fprintf(&out, "%s is process %d of machine %s\n", n.name, n.pid, n.at.name)
	}
	for _, m := range c.machines {
		text, err := m.shell("for r in qp mr; do rdma resource show $r | grep -o 'pid [0-9]*' | sort | uniq -c | sed s/^/$r/; done")
		fmt.Fprintf(&out, "machine %s: %v\n%s", m.name, err, text)
	}
	return out.String()
}

// lock is what a process may lock and has pinned, bytes.
type lock struct {
	may           bool // CAP_IPC_LOCK: the limit does not count
	limit, pinned int64
}

// capIPCLock is the number of the capability.
const capIPCLock = 14

var lockLines = regexp.MustCompile(`(?ms)^VmPin:\s*(\d+) kB$.*^CapEff:\s*([0-9a-f]+)$.*^Max locked memory\s+(\d+)\s`)

// parseLock reads /proc/PID/status and /proc/PID/limits, one after the other.
func parseLock(text string) (lock, error) {
	m := lockLines.FindStringSubmatch(text)
	if m == nil {
		return lock{}, fmt.Errorf("read %q, expected VmPin, CapEff and a number of bytes as the most that may be locked", text)
	}
	pinned, err1 := strconv.ParseInt(m[1], 10, 64)
	caps, err2 := strconv.ParseUint(m[2], 16, 64)
	limit, err3 := strconv.ParseInt(m[3], 10, 64)
	return lock{caps>>capIPCLock&1 == 1, limit, pinned << 10}, errors.Join(err1, err2, err3)
}
