package s3rdma

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/client"
	"objstore/internal/test/benchprobe"
	"objstore/metadata"
)

// costCell is one row on one binary.
type costCell struct {
	costRow
	path *costPath
}

// costSample is one slice. CPU times are in seconds per GiB of bodies.
type costSample struct {
	server    float64 // all threads except the emulated device's
	device    float64
	idle      float64 // the part of server that the same time without requests would have cost
	fromDrive float64 // bytes read from the drive per byte of bodies
}

func (r costRow) workers() int { return cmp.Or(r.streams, costWorkers) }

func (c costCell) gateways() []int {
	if c.streams > 0 && !c.readsSet() {
		return costGateways[c.op][:1]
	}
	return costGateways[c.op]
}

// bufferKey returns the gateway and the worker of request i.
func (c costCell) bufferKey(i int) costBufferKey {
	return costBufferKey{c.gateways()[i/c.requestsPerPass()%len(c.gateways())], i % c.workers(), c.requestBytes()}
}

// objects is the number of keys that requests cycle over.
func (c costCell) objects() int { return max(costObjects, c.streams) }

// key returns the key of request i. Each cold GET of a slice has its own.
func (c costCell) key(i int) string {
	if c.readsSet() {
		return c.setKey(i)
	}
	if c.op != "get-cold" {
		i = i / len(c.gateways()) % c.objects()
	}
	return fmt.Sprintf("%s-%d-%d", c.op, c.size, i)
}

// prepare allocates the client's buffers, stores the objects that GETs read, and opens connections.
func (c costCell) prepare(body []byte, volume int64) {
	p, count := c.path, max(c.workers(), len(c.gateways())*c.requestsPerPass())
	c.allocate(body, max(count, c.requests(volume)))
	switch c.op {
	case "get-each", "get-batch":
		c.storeSet(body)
	case "get-range", "get-ranges":
		c.storeRangeObject()
		count = c.requests(volume)
		c.run(count, true) // only the second read of a range fills the page cache
	case "get":
		for i := range c.objects() {
			p.check(c.request(i*len(c.gateways()), false))
		}
	case "get-cold":
		c.run(c.requests(volume), false)
	}
	c.run(count, c.isGet())
}

// allocate makes the buffers of the first count requests.
func (c costCell) allocate(body []byte, count int) {
	p := c.path
	for i := range count {
		if k := c.bufferKey(i); p.buffers[k] == nil {
			p.buffers[k] = p.buffer(p.clients[k.node], int(k.size))
			copy(p.buffers[k].Bytes(), body)
		}
	}
}

// run sends count GETs or PUTs, spread evenly over the gateways.
func (c costCell) run(count int, get bool) {
	var g errgroup.Group
	for w := range c.workers() {
		g.Go(func() (err error) {
			for i := w; i < count && err == nil; i += c.workers() {
				err = c.request(i, get)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		c.path.t.Fatalf("%s: %v", c.name(), err)
	}
}

func (c costCell) request(i int, get bool) (err error) {
	k := c.bufferKey(i)
	cl, buf := c.path.clients[k.node], c.path.buffers[k]
	var res client.Result
	switch {
	case c.op == "get-batch":
		res, err = c.getSet(cl, buf)
	case c.readsRanges():
		res, err = c.getRanges(i, cl, buf)
	case get:
		res, err = cl.Get(context.Background(), "bucket", c.key(i), buf, 0, 0)
	default:
		res, err = cl.Put(context.Background(), "bucket", c.key(i), buf, int(c.size))
	}
	if err == nil && (res.Bytes != c.requestBytes() || res.RDMA == c.path.overHTTP()) {
		err = fmt.Errorf("unexpected result %+v", res)
	}
	return err
}

// prepareSlice fills or empties the page cache for one slice, and returns its number of requests.
func (c costCell) prepareSlice(volume int64) (count int) {
	p := c.path
	switch c.op {
	case "get":
		p.check(benchprobe.Warm(func() (requested, fromDrive int64, err error) {
			before, pass := p.driveReads(), c.objects()*len(c.gateways())
			c.run(pass, true)
			return int64(pass) * c.size, p.driveReads() - before, nil
		}))
	case "get-cold":
		p.check(benchprobe.Sync(p.dir))
		p.check(benchprobe.Evict(p.dir))
	}
	return c.requests(volume)
}

// requests returns the number of requests in a slice.
func (c costCell) requests(volume int64) int {
	if c.readsSet() {
		return c.setRequests(volume)
	}
	if c.readsRanges() {
		return c.rangeRequests(volume)
	}
	if c.op == "get" {
		volume *= costGetVolume
	}
	return max(costGatewayNodes, c.workers(), int(volume/c.size))
}

// measure runs one slice.
func (c costCell) measure(volume int64, profile bool) costSample {
	p := c.path
	count := c.prepareSlice(volume)
	carried := p.carried()
	p.settle()
	var profiles sync.WaitGroup
	if profile {
		p.profile(&profiles, c.name())
	}
	read := p.driveReads()
	server, device := p.cpu()
	began := time.Now()
	c.run(count, c.isGet())
	took := time.Since(began)
	serverAfter, deviceAfter := p.cpu()
	bodies := float64(count) * float64(c.requestBytes())
	fromDrive := float64(p.driveReads()-read) / bodies
	profiles.Wait()
	c.checkTransport(carried, p.carried(), bodies)
	if ((c.op == "get" || c.readsSet()) && fromDrive > 0.05) || (c.op == "get-cold" && fromDrive < 0.99) {
		p.t.Errorf("%s on %s: %.0f %% of the bytes came from the drive", c.name(), p.nodes[0].Binary, 100*fromDrive)
	}
	gib := bodies / (1 << 30)
	return costSample{(serverAfter - server) / gib, (deviceAfter - device) / gib, p.idle * took.Seconds() / gib, fromDrive}
}

// carriedBytes counts the bytes that crossed between nodes, or went from their holders to the client. unstaged counts the
// body bytes that gateways did not copy.
type carriedBytes struct{ tcp, rdma, direct, unstaged float64 }

func (p *costPath) carried() (b carriedBytes) {
	for i := range p.nodes {
		metrics := p.metrics(i)
		for _, op := range []string{"get", "put"} {
			b.tcp += metrics.Sum(`objstore_shard_bytes_total{op="` + op + `",transport="tcp"}`)
			b.rdma += metrics.Sum(`objstore_shard_bytes_total{op="` + op + `",transport="rdma"}`)
		}
		b.direct += metrics.Sum(`objstore_s3_rdma_direct_bytes_total{path="direct"}`)
		b.unstaged += metrics.Sum(unstagedBytes)
	}
	return b
}

// checkTransport fails unless the nodes' metrics show that the path's transport carried the slice.
func (c costCell) checkTransport(before, after carriedBytes, bodies float64) {
	if c.size <= metadata.MaxInline || c.readsRanges() {
		return // no shards, or reads of many sizes
	}
	rdmaFrom := int64(costDataShards[*costNodes]) << 20 // object bytes: the default OBJ_RDMA_MIN_SIZE for each data shard
	got := carriedBytes{after.tcp - before.tcp, after.rdma - before.rdma, after.direct - before.direct, after.unstaged - before.unstaged}
	expected := got.tcp
	byDefault := c.path.edge == "default" && c.isGet() && c.size >= rdmaFrom && c.path.nodes[0].Binary == c.path.bin
	if c.path.edge == "direct" || byDefault || (c.path.edge == "default" && got.direct > 0) {
		expected = got.direct
	} else if c.path.shards == "rdma" && c.size >= rdmaFrom {
		expected = got.rdma
	}
	if expected < bodies/4 || expected < 0.99*(got.tcp+got.rdma+got.direct) {
		c.path.t.Errorf("%s of %d bytes over %s: %.0f bytes of bodies were carried as %+v", c.op, c.size, c.path, bodies, got)
	}
	if c.path.edge == "rdma" && c.path.shards == "rdma" && got.unstaged < 0.9*bodies {
		c.path.t.Logf("%s of %d bytes over %s: only %.0f of %.0f bytes avoided staging; is memlock limited?", c.op, c.size, c.path, got.unstaged, bodies)
	}
}
