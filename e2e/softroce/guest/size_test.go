package guest

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"objstore/erasure"
)

const (
	kib = int64(1) << 10
	mib = int64(1) << 20

	rdmaMinSize = mib // shards of this length and more go by RDMA (OBJ_RDMA_MIN_SIZE's default)
	inlineSize  = 8 * kib
	sizeTries   = 3
	packetSize  = 4 * kib // of RDMA, bytes: what an MTU of 4500 on Ethernet leaves
)

// object is one that was put.
type object struct {
	key      string
	body     body
	partSize int64 // of a multipart upload, else 0
}

// shardLen returns the length of a body's shards, 0 when it lives in its metadata row.
func shardLen(size int64) int64 {
	if size <= inlineSize {
		return 0
	}
	g, err := erasure.NewGeometry(erasure.Profile{K: 2, M: 2}, size)
	if err != nil {
		panic(err)
	}
	return g.ShardLen()
}

// blobs returns the lengths of the object's blobs.
func (o *object) blobs() []int64 {
	if o.partSize == 0 {
		return []int64{o.body.size}
	}
	var out []int64
	for off := int64(0); off < o.body.size; off += o.partSize {
		out = append(out, min(o.partSize, o.body.size-off))
	}
	return out
}

// share is what a put sends by each transport: with four nodes of one drive each, one shard of four stays at home.
func (o *object) share() (local, tcp, byRDMA int64) {
	for _, size := range o.blobs() {
		l := shardLen(size)
		if o.partSize > 0 && l == 0 { // a part is never inline
			g, err := erasure.NewGeometry(erasure.Profile{K: 2, M: 2}, size)
			if err != nil {
				panic(err)
			}
			l = g.ShardLen()
		}
		local += l
		if rdma() && l >= rdmaMinSize {
			byRDMA += 3 * l
		} else {
			tcp += 3 * l
		}
	}
	return local, tcp, byRDMA
}

// largest is the size of the largest object. Without RDMA every byte is encrypted by an emulated processor.
func largest() int64 {
	if rdma() {
		return 256 * mib
	}
	return 32 * mib
}

// sizeObjects are the objects: around every border that decides something, up to 256 MiB.
func sizeObjects(s noise) []object {
	var out []object
	add := func(size, partSize int64) {
		id := uint64(len(out) + 1)
		out = append(out, object{fmt.Sprintf("size-%d-%d", size, partSize), body{s, id, size}, partSize})
	}
	for _, size := range []int64{0, 1, inlineSize, inlineSize + 1, 100 * kib, mib, 2*mib - 8*kib, 2*mib - 1, 2 * mib, 2*mib + 1, 5*mib + 7, 8 * mib, 24*mib + 13, largest()} {
		add(size, 0)
	}
	add(11*mib+5, 5*mib) // two parts by RDMA, the last one small
	return out
}

// testSizes puts every size through the nodes in turn and reads it through the others, and then knows to the byte what
// went by which transport.
func testSizes(t *testing.T, c *cluster) {
	cl := newClient()
	objects := sizeObjects(newNoise(1))
	begun := time.Now()
	start := c.mark(t)
	for i := range objects {
		putExactly(t, cl, c.nodes[i%len(c.nodes)], &objects[i])
	}
	at := c.mark(t)
	checkPackets(t, "puts", at.device.received-start.device.received, at.samples.minus(start.samples).carried("rdma", "put"))
	t.Logf("all were put within %s", time.Since(begun).Round(time.Second))
	for i, o := range objects {
		at = readBack(t, c, cl, o, c.nodes[(i+1)%len(c.nodes)], at)
	}
	if rdma() && at.samples.minus(start.samples).carried("rdma", "get") == 0 { // readBack excuses each fallback
		t.Error("no shard was read by rdma")
	}
	t.Logf("all were read back within %s", time.Since(begun).Round(time.Second))
}

// mark is what all nodes and both devices had counted at one time.
type mark struct {
	samples samples
	device  device
}

func (c *cluster) mark(t *testing.T) mark {
	t.Helper()
	return mark{c.total(t), c.devices(t)}
}

// putExactly puts one object through n and compares what each transport carried with what the shards' lengths say, to the
// byte. A put that was refused, acknowledged before its last shard had landed, or moved to TCP with the reason counted
// because RDMA made no progress for seconds is made again: the machines are slow, and everything has its deadlines. That
// a shard went by the wrong transport without a reason is never forgiven.
func putExactly(t *testing.T, cl *client, n *node, o *object) {
	t.Helper()
	local, tcp, byRDMA := o.share()
	var problem error
	for range sizeTries {
		begun := time.Now()
		before := n.counted(t)
		var err error
		if o.partSize > 0 {
			err = cl.putParts(bigLimit, n, o.key, o.body, o.partSize)
		} else {
			err = cl.put(bigLimit, n, o.key, o.body)
		}
		got := n.counted(t).minus(before)
		gotLocal, gotTCP, gotRDMA := got.carried("local", "put"), got.carried("tcp", "put"), got.carried("rdma", "put")
		starved := starvation(t, got.fallbacks())
		if !starved && tcp == 0 && gotTCP > 0 || byRDMA == 0 && gotRDMA > 0 {
			t.Errorf("put %s at %s: %d bytes by tcp and %d by rdma, expected %d and %d; fallbacks %v", o.key, n.name, gotTCP, gotRDMA, tcp, byRDMA, got.fallbacks())
		}
		if problem = err; err == nil && (gotLocal != local || gotTCP != tcp || gotRDMA != byRDMA) {
			problem = fmt.Errorf("%d bytes stayed, %d by tcp, %d by rdma, expected %d, %d and %d", gotLocal, gotTCP, gotRDMA, local, tcp, byRDMA)
		}
		t.Logf("put %s at %s: %s, %v", o.key, n.name, time.Since(begun).Round(10*time.Millisecond), problem)
		if problem == nil {
			return
		}
	}
	t.Fatalf("put %s at %s: %v", o.key, n.name, problem)
}

// starvation says whether shards fell back because the machine stood still, and fails the test for any reason that a
// machine which is merely slow does not give.
func starvation(t *testing.T, fallbacks map[string]int64) bool {
	t.Helper()
	for r := range fallbacks {
		switch r {
		case `reason="stalled"`, `reason="transport"`, `reason="generation"`, `reason="connecting"`, `reason="circuit_open"`, `reason="peer"`, `reason="ended"`, `reason="no_permit"`:
		default:
			t.Errorf("a fallback without a fault: %s", r)
		}
	}
	return len(fallbacks) > 0
}

// readBack reads one object, whole and in ranges, looks by which transport its shards came, and returns what is counted
// after that. Nothing else has moved shards since before.
func readBack(t *testing.T, c *cluster, cl *client, o object, n *node, before mark) mark {
	t.Helper()
	begun := time.Now()
	if err := cl.get(bigLimit, n, o.key, o.body); err != nil {
		t.Fatalf("get %s at %s: %v", o.key, n.name, err)
	}
	for _, r := range [][2]int64{{o.body.size / 2, 100 * kib}, {o.body.size - 1, 1}} {
		if off, length := r[0], min(r[1], o.body.size-r[0]); length > 0 && off >= 0 {
			if err := cl.getRange(bigLimit, n, o.key, o.body, off, length); err != nil {
				t.Fatalf("get %s at %s, %d bytes from %d: %v", o.key, n.name, length, off, err)
			}
		}
	}
	took := time.Since(begun)
	now := c.mark(t)
	got := now.samples.minus(before.samples)
	tcp, byRDMA, local := got.carried("tcp", "get"), got.carried("rdma", "get"), got.carried("local", "get")
	_, wantTCP, wantRDMA := o.share()
	starved := starvation(t, got.fallbacks())
	// The two ranges are short reads, which use TCP. So are the first windows after a stall.
	short := 512*kib + o.body.size/4
	if !starved && wantTCP == 0 && tcp > short || wantRDMA == 0 && byRDMA > 0 {
		t.Errorf("get %s: %d bytes by tcp and %d by rdma, where a put sends %d and %d", o.key, tcp, byRDMA, wantTCP, wantRDMA)
	}
	if sum := tcp + byRDMA + local; sum < o.body.size && shardLen(o.body.size) > 0 {
		t.Errorf("get %s: %d shard bytes for a body of %d", o.key, sum, o.body.size)
	}
	checkPackets(t, "get "+o.key, now.device.received-before.device.received, byRDMA)
	t.Logf("get %s at %s: %s", o.key, n.name, took.Round(10*time.Millisecond))
	return now
}

// testSpeedtest: admin speedtest net measures every pair by the transport it was asked for, and says so.
func testSpeedtest(t *testing.T, c *cluster) {
	transport := map[bool]string{true: "rdma", false: "tcp"}[rdma()]
	line := fmt.Sprintf("%s admin speedtest net --json --size 2MiB --duration 100ms --transport %s --endpoint %s", os.Getenv(binaryEnv), transport, c.nodes[0].adm)
	out, err := c.machines[0].shell(line, credentials()...)
	if err != nil {
		t.Fatal(err)
	}
	var report struct {
		Results []struct {
			From, To, Bytes uint64
			Op, Error       string
			Carried         map[string]uint64 `json:"carried_bytes"`
		} `json:"results"`
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if want := len(c.nodes) * (len(c.nodes) - 1) * 2; len(report.Results) != want {
		t.Errorf("read %d results, expected %d", len(report.Results), want)
	}
	for _, r := range report.Results {
		if r.Error != "" || r.Bytes == 0 || r.Carried[transport] != r.Bytes {
			t.Errorf("read %+v, expected bytes, all carried by %s", r, transport)
		}
	}
}

// checkPackets compares what the metrics say with what the devices received: the data's packets, and not many more.
// Nothing is counted that the devices do not know of, and nothing passes them uncounted.
func checkPackets(t *testing.T, what string, packets, bytes int64) {
	t.Helper()
	data := bytes / packetSize
	if most := data + data/4 + 2000; packets < data || packets > most {
		t.Errorf("%s: the devices received %d packets, expected %d to %d for %d bytes by rdma", what, packets, data, most, bytes)
	}
}
