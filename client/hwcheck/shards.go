package hwcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"objstore/admin"
	"objstore/internal/base/parse"
	"objstore/internal/base/plural"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	shardsKey      = "shards"
	minShardBytes  = 1 << 20 // keeps the object out of the metadata, and spans many packets
	maxShardRounds = 20

	shardMetric  = "objstore_shard_bytes_total"
	fixInternode = "set OBJ_RDMA_INTERNODE=on on every node"
)

// errUnproven marks a request without a fallback, for which too few shards were counted.
var errUnproven = errors.New("no fallback was counted; objstore admin info shows whether a node or drive is down")

// checkShards tests RDMA between the node that this host talks to, the gateway, and the others.
//
// A client cannot see how shards travel, and the gateway's counters include other clients' traffic.
// But the gateway tries RDMA for every shard of at least OBJ_RDMA_MIN_SIZE, and counts a fallback
// whenever that fails. Other traffic can add fallbacks, but hide none. Invariant: the row passes
// only if an object with such shards was written and read while the counted bytes grew by all of
// its shards, and the fallbacks did not grow.
func (c *check) checkShards(ctx context.Context) {
	row := Row{Name: "shards", Expected: "RDMA carries the shards of a PUT and a GET between the nodes, and none falls back to TCP"}
	c.run(ctx, row, func(*scope) (string, error) {
		switch {
		case len(c.opts.Cluster.Nodes) == 1:
			return "", skipf("the cluster has one node, so no shard crosses the network")
		case len(c.opts.Cluster.RDMA) == 0:
			return "", skipf("RDMA between nodes is off, so shards travel by TCP; to test it, %s", fixInternode)
		}
		header, _, err := c.bucket.http.Do(ctx, http.MethodHead, c.bucket.name, "", nil, nil)
		if err != nil {
			return "", withoutDetails(err)
		}
		t := shardTest{cluster: c.opts.Cluster, report: c.opts.NodeReport, bucket: c.bucket}
		return t.run(ctx, header.Get("X-Amz-Id-2"))
	})
}

// objectStore writes and reads objects through the gateway, which must handle every byte itself.
type objectStore interface {
	put(ctx context.Context, key string, body []byte) error
	expect(ctx context.Context, key string, body []byte) error
}

// shardTest is the state of checkShards.
type shardTest struct {
	cluster *admin.Info
	report  func(ctx context.Context, node uint32) (admin.NodeReport, error)
	bucket  objectStore

	gateway      admin.NodeInfo
	data, parity int64 // shards of an object
	shardBytes   int64
	last         admin.NodeReport // the gateway's latest; it has RDMA
}

// run repeats the transfers while they prove nothing. The gateway may hold all the shards that a GET
// needs. A PUT cancels a slow shard before its path can fail, and the connection is then replaced.
func (t *shardTest) run(ctx context.Context, gateway string) (string, error) {
	body, err := t.prepare(ctx, gateway)
	if err != nil {
		return "", err
	}
	earlier := ""
	for round := 1; ; round++ {
		saw, err := t.roundTrip(ctx, body)
		fell, fellBack := errors.AsType[fallbackError](err)
		again := errors.Is(err, errUnproven) || (fellBack && fell.transient())
		if !again || round == maxShardRounds || !retry.Pause(ctx, declinePause) {
			return saw + earlier, cmp.Or(t.judge(fell), err)
		}
		if fellBack {
			earlier = "; an earlier attempt had fallbacks: " + fell.counts()
		}
	}
}

// prepare finds the gateway by its name, and returns an object whose shards it sends by RDMA.
func (t *shardTest) prepare(ctx context.Context, gateway string) ([]byte, error) {
	i := slices.IndexFunc(t.cluster.Nodes, func(n admin.NodeInfo) bool { return n.Name == gateway })
	if i < 0 {
		return nil, fmt.Errorf("the S3 endpoint calls itself %q, which is no node of this cluster; pass --s3-endpoint", gateway)
	}
	t.gateway = t.cluster.Nodes[i]
	if err := t.readReport(ctx); err != nil {
		return nil, err
	}
	if _, err := fmt.Sscanf(t.cluster.Profile, "%d+%d", &t.data, &t.parity); err != nil {
		return nil, fmt.Errorf("read the profile %q: %w", t.cluster.Profile, err)
	}
	t.shardBytes = max(t.last.RDMA.MinSize, minShardBytes)
	size := t.data * t.shardBytes
	if size > MaxSize {
		return nil, fmt.Errorf("only objects of %s or more use RDMA, and the check stores at most %s; lower OBJ_RDMA_MIN_SIZE",
			parse.FormatSize(size), parse.FormatSize(MaxSize))
	}
	return contents(int(size)), nil
}

func (t *shardTest) readReport(ctx context.Context) error {
	report, err := t.report(ctx, t.gateway.ID)
	switch {
	case oerr.Is(err, oerr.PermissionDenied): // its message names the user
		return errors.New("this key may not read the node's counters; attach the policy monitor, which allows admin:GetNodeReport")
	case err != nil:
		return fmt.Errorf("read the counters of %s: %s", t.gateway.Name, oerr.Message(err))
	case report.RDMA == nil:
		return mismatchf("RDMA between nodes is off on %s but on elsewhere, so its shards travel by TCP; %s", t.gateway.Name, fixInternode)
	case t.last.RDMA != nil && !report.Started.Equal(t.last.Started):
		return fmt.Errorf("%s has restarted, which reset its counters", t.gateway.Name)
	}
	t.last = report
	return nil
}

// roundTrip writes a new object, which no cache holds, and reads it.
func (t *shardTest) roundTrip(ctx context.Context, body []byte) (string, error) {
	if err := t.readReport(ctx); err != nil {
		return "", err
	}
	wrote, err := t.measure(ctx, "put", t.data+t.parity, func() error { return t.bucket.put(ctx, shardsKey, body) })
	if err != nil {
		return "", err
	}
	read, err := t.measure(ctx, "get", t.data, func() error { return t.bucket.expect(ctx, shardsKey, body) })
	if err != nil {
		return "", err
	}
	saw := fmt.Sprintf("during a PUT and a GET of %d bytes at %s, %s wrote %d and read %d bytes of shards by RDMA",
		len(body), t.cluster.Profile, t.gateway.Name, wrote, read)
	if t.mirrored() {
		saw += "; every node has a whole copy, so a GET needs no other node"
	}
	return saw, nil
}

// mirrored reports whether every node stores all of each object, as in a cluster of two or three.
func (t *shardTest) mirrored() bool {
	return t.data == 1 && len(t.cluster.Nodes) <= int(t.data+t.parity)
}

// measure returns the bytes that the gateway moved by RDMA during a request, which needs so many shards.
func (t *shardTest) measure(ctx context.Context, op string, shards int64, request func() error) (int64, error) {
	before := t.last
	failure := request()
	if err := t.readReport(ctx); err != nil {
		return 0, err
	}
	fell := fallbackError{node: t.gateway.Name, request: strings.ToUpper(op), shards: map[string]uint64{}}
	for reason, total := range t.last.RDMA.Fallbacks {
		if n := total - before.RDMA.Fallbacks[reason]; n > 0 {
			fell.shards[reason] = n
		}
	}
	if len(fell.shards) > 0 { // with OBJ_RDMA_FALLBACK=require, this is also why a request fails
		return 0, fell
	}
	if failure != nil {
		return 0, fmt.Errorf("the %s: %w", fell.request, withoutDetails(failure))
	}
	if !strings.Contains(before.Metrics, shardMetric) || !strings.Contains(t.last.Metrics, shardMetric) {
		return 0, errors.New("the node's report lacks " + shardMetric)
	}
	rdma := countedBytes(t.last, op, "rdma") - countedBytes(before, op, "rdma")
	local := countedBytes(t.last, op, "local") - countedBytes(before, op, "local")
	crossed := rdma >= t.shardBytes || (op == "get" && t.mirrored())
	if !crossed || rdma+local < shards*t.shardBytes {
		return 0, fmt.Errorf("of the %s's %d bytes of shards, %d went by RDMA and %d were on %s itself, and %w",
			fell.request, shards*t.shardBytes, rdma, local, t.gateway.Name, errUnproven)
	}
	return rdma, nil
}

// countedBytes reads one series of shardMetric, which appears only with its first byte.
func countedBytes(report admin.NodeReport, op, transport string) int64 {
	_, rest, _ := strings.Cut(report.Metrics, fmt.Sprintf("%s{op=%q,transport=%q} ", shardMetric, op, transport))
	value, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseFloat(value, 64) // 0 without the series
	return int64(n)
}

// judge returns a mismatch with the fixes if there are fallbacks, or if the gateway has no working
// path to a living node, or a failing one. In a large cluster, one object misses most nodes.
func (t *shardTest) judge(fell fallbackError) error {
	var faults, fixes, cutOff, failing []string
	if len(fell.shards) > 0 {
		faults = append(faults, fell.Error())
	}
	reasons := fell.reasons()
	for _, n := range t.cluster.Nodes {
		paths := slices.DeleteFunc(slices.Clone(t.last.RDMA.Peers), func(p admin.RDMAPeer) bool { return p.Node != n.ID })
		// A path that keeps failing soon leaves the state connecting.
		works := slices.ContainsFunc(paths, func(p admin.RDMAPeer) bool { return p.State == "ready" || p.State == "connecting" })
		broken := slices.IndexFunc(paths, func(p admin.RDMAPeer) bool { return p.State == "circuit_open" })
		switch {
		case n.State != admin.StateAlive || len(paths) == 0:
		case !works:
			cutOff = append(cutOff, fmt.Sprintf("%s (%s)", n.Name, paths[0].State))
			reasons = append(reasons, paths[0].State)
		case broken >= 0: // the other rails hide it from the transfers
			failing = append(failing, n.Name+" on "+paths[broken].Rail)
			reasons = append(reasons, paths[broken].State)
		}
	}
	if len(failing) > 0 {
		faults = append(faults, fmt.Sprintf("RDMA from %s keeps failing to %s", t.gateway.Name, strings.Join(failing, ", ")))
	}
	if len(cutOff) > 0 {
		faults = append(faults, fmt.Sprintf("%s has no RDMA path to %s", t.gateway.Name, strings.Join(cutOff, ", ")))
	}
	if len(faults) == 0 {
		return nil
	}
	for _, reason := range reasons {
		if fix := fixFor(reason); !slices.Contains(fixes, fix) {
			fixes = append(fixes, fix)
		}
	}
	return mismatchf("%s", strings.Join(append(faults, fixes...), "; "))
}

// fallbackError counts the shards that fell back to TCP during a request, by reason.
type fallbackError struct {
	node, request string
	shards        map[string]uint64
}

func (e fallbackError) Error() string {
	return fmt.Sprintf("during the %s, RDMA did not carry shards of %s: %s", e.request, e.node, e.counts())
}

func (e fallbackError) reasons() []string { return slices.Sorted(maps.Keys(e.shards)) }

func (e fallbackError) counts() string {
	var parts []string
	for _, reason := range e.reasons() {
		parts = append(parts, fmt.Sprintf("%s (%s)", reason, plural.Count(int(e.shards[reason]), "shard")))
	}
	return strings.Join(parts, ", ")
}

// transient reports whether load alone can explain all the fallbacks.
func (e fallbackError) transient() bool {
	return !slices.ContainsFunc(e.reasons(), func(reason string) bool {
		return !slices.Contains([]string{"connecting", "generation", "ended", "no_permit"}, reason)
	})
}

// fixFor takes the reason of a fallback or the state of a path
// (docs/operations/rdma-troubleshooting.md#shards-fall-back-to-tcp).
func fixFor(reason string) string {
	switch reason {
	case "no_rail":
		return "bring up the node's RDMA port, whose state objstore admin info shows"
	case "peer":
		return fixInternode + ", with working ports in the same order and partition"
	case "unregistered":
		return "raise OBJ_RDMA_POOL_BYTES"
	case "no_permit":
		return "repeat the check under less load, or raise OBJ_RDMA_INFLIGHT_BYTES"
	}
	return "check the cables, MTUs and routes between the nodes, and run objstore pfc-check cluster"
}
