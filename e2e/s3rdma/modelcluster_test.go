package s3rdma

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"objstore/client"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

const (
	modelClientPorts = 24 // twice the servers' ports, so that the clients are not the limit
	modelObjects     = 48 // the least that a row of GETs chooses from
)

// modelSettings are what a node with 64 cores, 512 GiB and one port of 400 Gb/s derives
// (docs/operations/plan.md). Only the staging memory is smaller, because all of it gets touched.
var modelSettings = []string{"OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_RDMA_POOL_BYTES=16434MiB", "OBJ_REPAIR_CONCURRENCY=3",
	"OBJ_S3_RDMA_BUFFER_BYTES=512MiB", "OBJ_MAX_REQUESTS=16384", "OBJ_GET_CACHE_BYTES=auto", "GOMAXPROCS=8", benchprobe.NoScrub,
	benchprobe.LeaderLease}

func modelClientPort(i int) (device string, addr netip.Addr) {
	return fmt.Sprint("mlx5_", 100+i), netip.AddrFrom4([4]byte{10, 77, 0, byte(100 + i)})
}

func modelClientDevices() (list string) {
	for i := range modelClientPorts {
		device, addr := modelClientPort(i)
		list += fmt.Sprintf(",%s@%s%s", device, addr, modelPort)
	}
	return list
}

// modelCluster is a cluster whose ports have a limited rate.
type modelCluster struct {
	*cluster
	body   []byte   // of every object
	memory [][]byte // that GETs fill, by stream
	mu     struct {
		sync.Mutex
		keys    int
		objects map[bool][]*modelObject // by encryption; the least recently read comes first
	}
}

// modelObject is an object with all its shards.
type modelObject struct {
	key    string
	readBy []int // gateways
}

func startModel(t *testing.T, nodes int) *modelCluster {
	const offset = 20
	bed, key := newCostTestbed(t), testcluster.MasterKey(t)
	for i := range modelClientPorts {
		_, addr := modelClientPort(i)
		bed.check(exec.Command("ip", "addr", "add", addr.String()+"/24", "dev", "clients").Run())
	}
	c := &modelCluster{body: random(testrand.Stream(t), int(parseSizes(t, *modelSize)[0]))}
	c.mu.objects = map[bool][]*modelObject{}
	c.cluster = bed.startAnother(nodes, offset, func(i int) []string {
		device := double.EnvDevices + "=mlx5_0@" + bed.address(offset+i) + modelPort
		return slices.Concat(modelSettings, []string{device, key}, strings.Fields(*modelEnv))
	})
	c.bucket(c.client(0, nil), "bucket")
	(&railCluster{cluster: c.cluster}).waitRails(1)
	return c
}

// load stores the objects that the rows lack.
func (c *modelCluster) load(rows ...modelRow) {
	for _, row := range rows {
		want := max(modelObjects, row.streams())
		if row.placed() && !row.oneClient {
			want = row.requests()
		}
		missing := want - len(c.mu.objects[row.encrypted])
		if row.put || missing <= 0 {
			continue
		}
		var g errgroup.Group
		row.put, row.dead = true, 0
		row.memory = keptBuffer
		const streams = 4
		for i := range streams {
			s := c.stream(row, i)
			g.Go(func() (err error) {
				for n := i; n < missing && err == nil; n += streams {
					err = s.request()
				}
				return err
			})
		}
		c.check(g.Wait())
	}
}

// killLast kills the last node, and waits until the others have noticed it.
func (c *modelCluster) killLast() {
	last := len(c.nodes) - 1
	c.nodes[last].Kill()
	for i := range last {
		c.poll("the dead node to be noticed", func() error {
			if up := c.metric(i, "objstore_cluster_nodes_alive"); int(up) != last {
				return fmt.Errorf("node %d sees %v nodes", i+1, up)
			}
			return nil
		})
	}
	c.check(c.servers.AwaitReady(c.t.Context()))
}

// modelStream sends one request at a time from one client port to one gateway.
type modelStream struct {
	c       *modelCluster
	row     modelRow
	gateway int
	client  *client.Client
	buffer  *client.Buffer
}

// stream returns the row's stream i, with its connections open.
func (c *modelCluster) stream(row modelRow, i int) *modelStream {
	s, port := &modelStream{c: c, row: row, gateway: i % row.live()}, i%(2*row.nodes)
	if row.oneClient {
		port = 0
	}
	if row.oneEndpoint {
		s.gateway = 0
	}
	s.client = c.client(s.gateway, func(cfg *client.Config) {
		cfg.Device, cfg.Address = modelClientPort(port)
		cfg.Transport, cfg.FastETag = row.transport, true
		if row.encrypted {
			cfg.Encryption = client.SSES3()
		}
	})
	c.probed(s.client)
	memory := c.body
	if !row.put {
		if i == len(c.memory) {
			c.memory = append(c.memory, c.buffer(s.client, len(c.body)).Bytes())
		}
		memory = c.memory[i]
		clear(memory)
	}
	var err error
	s.buffer, err = s.client.Register(memory)
	c.check(err)
	c.t.Cleanup(func() { c.check(s.buffer.Close()) })
	c.poll("a first request", func() error {
		_, err := s.client.Put(c.t.Context(), "bucket", "first", s.buffer, 1)
		return err
	})
	return s
}

func (s *modelStream) request() error {
	key, err := s.nextKey()
	if err != nil {
		return err
	}
	var res client.Result
	if s.row.put {
		res, err = s.client.Put(s.c.t.Context(), "bucket", key, s.buffer, len(s.c.body))
	} else {
		res, err = s.get(key)
	}
	if err == nil && (!res.RDMA || res.Bytes != int64(len(s.c.body))) {
		err = fmt.Errorf("%s did not move by RDMA: %+v", key, res)
	}
	return err
}

func (s *modelStream) get(key string) (client.Result, error) {
	if s.row.memory == keptBuffer {
		return s.client.Get(s.c.t.Context(), "bucket", key, s.buffer, 0, 0)
	}
	if s.row.memory == newMemory {
		if err := unix.Madvise(s.buffer.Bytes(), unix.MADV_DONTNEED); err != nil {
			return client.Result{}, err
		}
	}
	buffer, err := s.client.Register(s.buffer.Bytes())
	if err != nil {
		return client.Result{}, err
	}
	res, err := s.client.Get(s.c.t.Context(), "bucket", key, buffer, 0, 0)
	return res, errors.Join(err, buffer.Close())
}

// holdsBody reports whether the stream's GETs have left the right bytes.
func (s *modelStream) holdsBody() bool { return bytes.Equal(s.buffer.Bytes(), s.c.body) }

// nextKey returns a new key for a PUT, and for a GET one that the gateway has never read.
func (s *modelStream) nextKey() (string, error) {
	mu := &s.c.mu
	mu.Lock()
	defer mu.Unlock()
	objects := mu.objects[s.row.encrypted]
	if s.row.put {
		mu.keys++
		key := fmt.Sprint("object-", mu.keys)
		if s.row.dead == 0 {
			mu.objects[s.row.encrypted] = append(objects, &modelObject{key: key})
		}
		return key, nil
	}
	for i, o := range objects {
		if !slices.Contains(o.readBy, s.gateway) {
			o.readBy = append(o.readBy, s.gateway)
			mu.objects[s.row.encrypted] = append(slices.Delete(objects, i, i+1), o)
			return o.key, nil
		}
	}
	return "", fmt.Errorf("node %d has read all %d objects; select fewer rows, rounds or streams", s.gateway+1, len(objects))
}
