package softroce

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"testing"

	"objstore/internal/test/testcluster"
)

const (
	devDiskMiB = 3072
	devObjects = 4 // of 4 MiB: two shards of 2 MiB each, and as much parity
	devShard   = 2 << 20
	drainMark  = "the-drain-begins" // only the fifth node's metrics follow this line
)

// devScript runs a dev cluster on the address that has RDMA, puts a few large objects, and shows what carried them. Then
// pfc-check loads the device through two of the nodes. Last, a fifth node joins and takes over the shards of the fourth.
const devScript = `set -e
trap 'echo "failed in line $LINENO"; tail -n 30 /out/dev.log' ERR
mkfs.ext4 -q /dev/vda; mkdir -p /data; mount /dev/vda /data
export OBJ_GET_CACHE_BYTES=0 OBJ_META_GROUPS=2 OBJ_META_ELECTION_TIMEOUT=4s OBJ_PUT_GRACE=10s OBJ_RDMA_INTERNODE=on OBJ_MOVE_RATE_BYTES=0
%[1]s dev --dir /data/dev --host 10.77.0.1 >/out/dev.log 2>&1 & dev=$!
until [ -e /data/dev/dev.json ]; do kill -0 $dev; sleep 0.2; done
timeout 240 %[1]s bench --dir /data/dev --op put --size 4MiB --objects %[2]d --concurrency 1 --duration 1s --unsigned --keep --json
for port in 9001 9011 9021 9031; do curl -sf -m 60 http://10.77.0.1:$port/metrics | grep -E '^objstore_shard_(bytes_total\{op="put"|fallback_total)'; done
status=0
timeout 240 %[1]s pfc-check cluster --dir /data/dev --lldp 0 --active --duration 500ms --all n1 n2 || status=$?
echo "pfc-check ended with $status"
curl -sf -m 60 http://10.77.0.1:9001/metrics | grep '^objstore_pfc_'
echo ` + drainMark + `
%[1]s admin rebalance pause --dir /data/dev
%[1]s dev add --dir /data/dev
metrics() { curl -sf -m 60 http://10.77.0.1:9041/metrics; }
until metrics | awk '/^objstore_rdma_paths.*state="ready"/ { n += $2 } END { exit n < 4 }'; do sleep 1; done
until %[1]s admin node drain n4 --wait=false --dir /data/dev; do sleep 1; done
%[1]s admin rebalance resume --dir /data/dev
%[1]s admin rebalance status --wait --dir /data/dev
metrics | grep -E '^objstore_shard_(bytes_total\{op="repair"|fallback_total)'
kill $dev; wait $dev
echo "dev ended with $?"
`

// pfcLines are what pfc-check says of an emulated device through two nodes that have RDMA on: own queue pairs and
// objstore's transport carry what they are given, nothing is lost, and what rxe cannot show is UNKNOWN, never PASS. On a machine
// that stands still for seconds some phase may fail; not each of them does.
func pfcLines() []string {
	return []string{`(?m)^PASS +L4 cluster\.reached +all: 2 hosts`, `(?m)^PASS +L6 active\.transfer `, `(?m)^PASS +L7 active\.carried .*by RDMA`, `(?m)^PASS +L7 active\.transfer `,
		`(?m)^PASS +L7 active\.loss `, `(?m)^UNKNOWN +L7 active\.priority `, `(?m)^INCONCLUSIVE +L7 active\.congestion `, `(?m)^PASS +L2 limit\.memlock .*n1, n2`,
		`pfc-check ended with [24]`, `(?m)^objstore_pfc_loss_total\{counter="out_of_seq_request",interface="",port="rxe0/1",priority=""\} 0`, `(?m)^objstore_pfc_port_active\{port="rxe0/1"\} 1`}
}

// TestADevClusterCarriesLargeShardsByRDMA: one machine, no other setting than OBJ_RDMA_INTERNODE=on.
func TestADevClusterCarriesLargeShardsByRDMA(t *testing.T) {
	testcluster.Soak(t)
	if transport() != "rdma" {
		t.Skipf("a rehearsal over %s", transport())
	}
	// Four idle nodes use most of one emulated processor. The machine therefore gets two, and runs beside no other.
	dir := root(t)
	needMachines(t)
	folder := t.TempDir()
	binary := build(t, dir, folder)
	ctx, cancel := context.WithTimeout(t.Context(), sideLimit+extraLimit)
	defer cancel()
	script := fmt.Sprintf(devScript, binary, devObjects)
	out, err := machines(ctx, t, dir, "-c", "2", "-x", fmt.Sprint(clusterDilation), "-d", fmt.Sprint(devDiskMiB),
		"-t", fmt.Sprint(int(sideLimit.Seconds())), "-o", filepath.Join(folder, "out"), "--", script)
	if err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	if err := checkTransports(string(out)); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	for _, line := range pfcLines() {
		if !regexp.MustCompile(line).Match(out) {
			t.Errorf("nothing matches %s:\n%s", line, out)
		}
	}
}
