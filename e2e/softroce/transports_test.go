package softroce

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"objstore/shard/shardtest"
)

var (
	bytesLine    = regexp.MustCompile(`objstore_shard_bytes_total\{op="(\w+)",transport="(\w+)"\} (\S+)`)
	fallbackLine = regexp.MustCompile(`objstore_shard_fallback_total\{reason="(\w+)"\} [1-9]`)
)

// checkTransports checks the metrics that devScript prints. A starved machine may send some shards
// over TCP, but a fallback never replaces the evidence that RDMA carried both the PUTs and the drain.
func checkTransports(out string) error {
	puts, drain, _ := strings.Cut(out, drainMark)
	put, putErr := carried(puts, "put")
	if put["local"] < devShard || put["rdma"]+put["tcp"] != 3*put["local"] || put["rdma"] <= put["tcp"] {
		putErr = errors.Join(putErr, fmt.Errorf("put bytes: %v, want three remote shards for each local one, most by RDMA", put))
	}
	moved, drainErr := carried(drain, "repair")
	if moved["rdma"] == 0 {
		drainErr = errors.Join(drainErr, fmt.Errorf("the new node copied no shard by RDMA: %v", moved))
	}
	return errors.Join(putErr, drainErr)
}

// carried sums an operation's bytes by transport. TCP bytes without a fallback in the same metrics
// are an error, and so is a fallback that starvation does not explain.
func carried(metrics, op string) (map[string]float64, error) {
	sum := map[string]float64{}
	var errs []error
	for _, m := range bytesLine.FindAllStringSubmatch(metrics, -1) {
		if m[1] == op {
			n, err := strconv.ParseFloat(m[3], 64)
			sum[m[2]] += n
			errs = append(errs, err)
		}
	}
	fallbacks := fallbackLine.FindAllStringSubmatch(metrics, -1)
	if sum["tcp"] > 0 && len(fallbacks) == 0 {
		errs = append(errs, fmt.Errorf("%s: %.0f bytes went over TCP without a fallback", op, sum["tcp"]))
	}
	for _, m := range fallbacks {
		if !shardtest.Starved(m[1]) {
			errs = append(errs, fmt.Errorf("%s: a fallback without a fault: %s", op, m[1]))
		}
	}
	return sum, errors.Join(errs...)
}

func TestAFallbackDoesNotExcuseADrainWithoutRDMA(t *testing.T) {
	shards := func(op, transport string, n int) string {
		return fmt.Sprintf("objstore_shard_bytes_total{op=%q,transport=%q} %d\n", op, transport, n*devShard)
	}
	fallback := func(reason string) string { return fmt.Sprintf("objstore_shard_fallback_total{reason=%q} 1\n", reason) }
	starved := fallback("connecting")
	puts := shards("put", "local", 1) + shards("put", "rdma", 3)
	mixedPuts := shards("put", "local", 1) + shards("put", "rdma", 2) + shards("put", "tcp", 1)
	byRDMA, byTCP := shards("repair", "rdma", 1), shards("repair", "tcp", 1)
	for _, c := range []struct{ name, puts, drain, want string }{
		{"all by RDMA", puts, byRDMA, ""},
		{"some by TCP", mixedPuts + starved, byRDMA + byTCP + starved, ""},
		{"a drain by TCP", puts, byTCP + starved, "no shard by RDMA"},
		{"no drain after a PUT's fallback", mixedPuts + starved, "", "no shard by RDMA"},
		{"only the drain has a fallback", mixedPuts, byRDMA + starved, "put: 2097152 bytes went over TCP"},
		{"only a PUT has a fallback", mixedPuts + starved, byRDMA + byTCP, "repair: 2097152 bytes went over TCP"},
		{"a fault", puts, byRDMA + fallback("checksum"), "without a fault"},
		{"no PUT", "", byRDMA, "put bytes"},
	} {
		err := checkTransports(c.puts + drainMark + "\n" + c.drain)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}
