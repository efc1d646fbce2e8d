package s3

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
	metarouter "objstore/metadata/router"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/s3/auth/authtest"
	"objstore/shard"
	"objstore/shard/store"
)

const benchPartSize = 4096 // also the size of a range

func succeed(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// inProcess stands in for the network: it calls the leader's handlers and the shard store directly.
type inProcess struct {
	handlers map[wire.Method]wire.Handler
	shards   *store.Store
}

func (n *inProcess) Call(ctx context.Context, _ ident.Node, m wire.Method, req []byte) ([]byte, error) {
	return n.handlers[m](ctx, wire.Peer{}, req)
}
func (n *inProcess) Send(ident.Node, wire.Method, []byte) bool { return false }
func (n *inProcess) Endpoint(ident.Node, uint64) (shard.Endpoint, string) {
	return n.shards, "local"
}

// noPeers is the sender of a group that has one replica.
type noPeers struct{ host.Sender }

// partsCluster is a gateway, the leader of a metadata group and a 2+2 shard store.
type partsCluster struct {
	engine  *object.Engine
	handler http.Handler
}

func openShardStore(b *testing.B, drives int) *store.Store {
	cfg := store.Config{Cluster: ident.New()}
	for i := range drives {
		d := store.DriveConfig{ID: ident.Drive(i + 1), Incarnation: 1, UUID: ident.New(), Path: b.TempDir(), Reserve: -1, Ballast: -1, SegmentSize: 16 << 20, DirectIO: "off"}
		succeed(b, store.Format(nil, cfg.Cluster, d))
		cfg.Drives = append(cfg.Drives, d)
	}
	s, err := store.Open(cfg)
	succeed(b, err)
	b.Cleanup(func() { succeed(b, s.Close()) })
	return s
}

func newPartsCluster(b *testing.B) *partsCluster {
	const leader, gateway, group = 1, 2, 1
	source := objecttest.NewSource(erasure.Profile{K: 2, M: 2}, 4)
	replica := host.ReplicaID(1, 1)
	source.Edit(func(v *cluster.View) {
		v.Groups = map[ident.Group]*cluster.Group{group: {ID: group, Replicas: []cluster.Replica{{ID: replica, Node: leader}}}}
	})
	h, err := host.Open(host.Config{Dir: b.TempDir(), Node: leader, Sender: noPeers{}, HashTicks: -1, Now: func() int64 { return time.Now().UnixMilli() },
		StateMachines: func(ident.Group) host.StateMachine { return metadata.NewMachine() }})
	succeed(b, err)
	b.Cleanup(func() { succeed(b, h.Close()) })
	succeed(b, h.Bootstrap(b.Context(), group, replica, []host.Member{{Replica: replica, Node: leader}}))

	network := &inProcess{map[wire.Method]wire.Handler{}, openShardStore(b, 4)}
	metarouter.New(metarouter.Deps{Self: leader, Source: source, Replicas: func(ident.Group) []host.API { return []host.API{h} }}).
		Serve(func(m wire.Method, _ wire.Role, f wire.Handler) { network.handlers[m] = f })
	routes := metarouter.New(metarouter.Deps{Self: gateway, Source: source, Caller: network, Window: time.Minute, Replicas: func(ident.Group) []host.API { return nil }})
	span := &metadata.Span{Bucket: source.View().Buckets[objecttest.Bucket].ID, Generation: 1}
	_, err = routes.Command(b.Context(), objecttest.Bucket, &metadata.Command{Op: metadata.OpCreateSpan, Span: span})
	succeed(b, err)

	c := &partsCluster{engine: newEngine(b, source, routes, network)}
	c.handler, err = New(Config{}, rootDeps(b, c.engine))
	succeed(b, err)
	return c
}

// dataSet is a number of objects with this many parts each. A smaller set of the same part count is a subset.
type dataSet struct{ objects, parts int }

func (s dataSet) key(object int) string { return fmt.Sprintf("%d-%d", s.parts, object) }

func (c *partsCluster) load(b *testing.B, set dataSet) {
	var uploads errgroup.Group
	uploads.SetLimit(32)
	for i := range set.objects {
		uploads.Go(func() error { return c.upload(b, set.key(i), set.parts) })
	}
	succeed(b, uploads.Wait())
}

// upload stores one object. It calls the engine, because S3 refuses parts this small.
func (c *partsCluster) upload(b *testing.B, key string, parts int) (err error) {
	req := &object.CompleteRequest{Bucket: objecttest.Bucket, Key: key, Parts: make([]metadata.CompletePart, parts)}
	if req.UploadID, err = c.engine.CreateUpload(b.Context(), &object.CreateUploadRequest{Bucket: req.Bucket, Key: req.Key}); err != nil {
		return err
	}
	body := random(benchPartSize)
	var uploads errgroup.Group
	uploads.SetLimit(64)
	for i := range parts {
		uploads.Go(func() error {
			sealed := object.Sealed{ETag: fmt.Sprintf("%032x", i), Checksums: []metadata.Checksum{{Algorithm: 3, Value: body[:8]}}}
			req.Parts[i] = metadata.CompletePart{Number: uint16(i + 1), ETag: sealed.ETag}
			_, err := c.engine.PutPart(b.Context(), &object.PutPartRequest{Bucket: req.Bucket, Key: req.Key, UploadID: req.UploadID, Number: i + 1,
				Body: object.Body{Reader: bytes.NewReader(body), Length: benchPartSize, Seal: func() (object.Sealed, error) { return sealed, nil }}})
			return err
		})
	}
	if err = uploads.Wait(); err == nil {
		_, err = c.engine.Complete(b.Context(), req)
	}
	return err
}

func processCPU(b *testing.B) time.Duration {
	var usage syscall.Rusage
	succeed(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// comparison is one kind of request on several data sets. The first set is the baseline.
type comparison struct {
	name, method string
	distinct     int // the most parts that one round reads
	sets         []dataSet
}

// measure returns the CPU microseconds of one request. A GET reads a random part as a range.
func (c *partsCluster) measure(b *testing.B, r *rand.Rand, kind comparison, set dataSet) float64 {
	count, want := 1000, http.StatusOK
	targets := r.Perm(set.objects * set.parts)
	targets = targets[:min(len(targets), kind.distinct)]
	requests := make([]*http.Request, count)
	for i := range requests {
		target := targets[r.IntN(len(targets))]
		requests[i] = httptest.NewRequest(kind.method, "http://h.example/"+objecttest.Bucket+"/"+set.key(target/set.parts), nil)
		if kind.method == http.MethodGet {
			from := target % set.parts * benchPartSize
			requests[i].Header.Set("Range", fmt.Sprintf("bytes=%d-%d", from, from+benchPartSize-1))
			want = http.StatusPartialContent
		}
		signer().Sign(requests[i], authtest.Hash(nil))
	}
	runtime.GC() // so that this case does not pay for the garbage of the last
	start := processCPU(b)
	for _, request := range requests {
		w := &nullWriter{h: http.Header{}}
		c.handler.ServeHTTP(w, request)
		if w.status != want {
			b.Fatalf("%s %s: status %d", kind.method, request.URL, w.status)
		}
	}
	return (processCPU(b) - start).Seconds() * 1e6 / float64(count)
}

// BenchmarkPartCount compares the CPU time of HEAD and of a range GET across part counts. One iteration
// is a round of all cases, in random order; the result is the median. One process runs the handler,
// the engine, a Raft host with one replica and a 2+2 store, with encoded queries but no sockets.
// A real request has more fixed cost, but its larger parts miss more caches. In the plain range GET,
// each round reads two random parts, so that every object has the same amount of data to cache.
func BenchmarkPartCount(b *testing.B) {
	single := []dataSet{{1, 2}, {1, 2000}, {1, metadata.MaxParts}}
	spread := []dataSet{{1000, 2}, {metadata.MaxParts / 2, 2}} // as many parts, in small objects
	node := newPartsCluster(b)
	for _, set := range []dataSet{spread[1], single[1], single[2]} {
		node.load(b, set)
	}
	comparisons := []comparison{{"HEAD", http.MethodHead, 1, single}, {"GET", http.MethodGet, 2, single},
		{"scattered", http.MethodGet, metadata.MaxParts, slices.Concat(single, spread)}}

	r := rand.New(rand.NewPCG(1, 1))
	samples := map[string][]float64{} // by metric
	record := func(metric string, value float64) { samples[metric] = append(samples[metric], value) }
	for b.Loop() {
		for _, c := range comparisons {
			cost := make([]float64, len(c.sets))
			for _, i := range r.Perm(len(c.sets)) {
				cost[i] = node.measure(b, r, c, c.sets[i])
			}
			record(c.name+"-1x2-µs", cost[0])
			for i, set := range c.sets[1:] {
				record(fmt.Sprintf("%s-%dx%d-ratio", c.name, set.objects, set.parts), cost[i+1]/cost[0])
			}
		}
	}
	for metric, values := range samples {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], metric)
	}
}

// nullWriter is a ResponseWriter that keeps nothing.
type nullWriter struct {
	h      http.Header
	status int
}

func (w *nullWriter) Header() http.Header         { return w.h }
func (w *nullWriter) WriteHeader(s int)           { w.status = s }
func (w *nullWriter) Write(p []byte) (int, error) { return len(p), nil }
