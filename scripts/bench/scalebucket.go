package main

import (
	"context"
	crand "crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/base/retry"
	"objstore/internal/edge/sigv4"
	"objstore/internal/loadgen"
)

const (
	scalePath        = "/scale"
	scaleConnections = 32
	idleTimeout      = 5 * time.Minute
	idleWindow       = 100 * time.Millisecond
	idleCPU          = idleWindow / 25 // per node and window; timers and heartbeats stay below it
	idleWindows      = 2               // in a row: a compaction that waits for one sync is not finished
	loadStep         = 50_000          // objects between two saves of the count
	countFile        = "objects"
)

// scaleBucket is the one bucket of a running cluster. It holds the objects 0 to objects-1.
type scaleBucket struct {
	*devcluster.State
	dir     string
	bodies  []body
	objects int
}

type body struct {
	data []byte
	hash string
}

// newBodies returns enough random bodies that compression finds no repeats within a table block.
func newBodies(size int64) []body {
	bodies := make([]body, 256)
	for i := range bodies {
		data := make([]byte, size)
		_, _ = crand.Read(data) // never fails
		sum := sha256.Sum256(data)
		bodies[i] = body{data, hex.EncodeToString(sum[:])}
	}
	return bodies
}

// scaleKey names object i. Consecutive objects get unrelated keys, so that writes land all over
// the key space.
func scaleKey(i int) string {
	sum := sha256.Sum256(fmt.Append(nil, i))
	return "data/" + hex.EncodeToString(sum[:12])
}

// request returns request number i of a round.
func (b *scaleBucket) request(op string, i int) loadgen.Request {
	object := rand.IntN(max(b.objects, 1))
	if op == "put" {
		object = b.objects + i
	}
	key := scaleKey(object)
	r := loadgen.Request{Method: http.MethodGet, Path: scalePath + "/" + key, Hash: sigv4.EmptyPayload}
	switch op {
	case "create":
		r.Method, r.Path = http.MethodPut, scalePath
	case "list":
		r.Path, r.Query = scalePath, "list-type=2&max-keys=1000&start-after="+sigv4.EscapeQuery(key)
	case "put", opOverwrite:
		content := b.bodies[rand.IntN(len(b.bodies))]
		r.Method = http.MethodPut
		r.Hash = content.hash
		r.Body = content.data
	}
	return r
}

// send issues n requests, spread over the nodes. It stops at the first one that fails.
func (b *scaleBucket) send(ctx context.Context, op string, n int) error {
	batch := loadgen.Batch{
		Signer:      sigv4.New(b.AccessKey, b.SecretKey, b.Region, "s3"),
		Concurrency: scaleConnections,
		Count:       n,
		Request:     func(i int) loadgen.Request { return b.request(op, i) },
	}
	for _, node := range b.Nodes {
		batch.Endpoints = append(batch.Endpoints, node.S3)
	}
	return batch.Send(ctx)
}

// load fills the bucket up to the given number of objects, and prints the cost of each step.
func (b *scaleBucket) load(ctx context.Context, objects int) error {
	saved, err := os.ReadFile(filepath.Join(b.dir, countFile))
	if err == nil {
		b.objects, err = strconv.Atoi(string(saved))
	} else if errors.Is(err, fs.ErrNotExist) {
		if err = b.send(ctx, "create", 1); err == nil {
			err = b.saveCount()
		}
	}
	if err != nil {
		return fmt.Errorf("prepare %s: %w", b.dir, err)
	}
	for b.objects < objects {
		n := min(loadStep, objects-b.objects)
		cpu, err := b.measure(ctx, "put", n)
		if err != nil {
			return fmt.Errorf("load %s: %w", b.dir, err)
		}
		fmt.Printf("loaded %d of %d objects, %.0f µs of server CPU per PUT\n", b.objects, objects, 1e6*cpu/float64(n))
	}
	_, err = b.waitIdle(ctx)
	return err
}

func (b *scaleBucket) saveCount() error {
	return os.WriteFile(filepath.Join(b.dir, countFile), []byte(strconv.Itoa(b.objects)), 0o600)
}

// measure returns the servers' CPU seconds for n requests, including the flushes and compactions
// that follow them.
func (b *scaleBucket) measure(ctx context.Context, op string, n int) (float64, error) {
	before, err := readUsage(b.State)
	if err != nil {
		return 0, err
	}
	if err := b.send(ctx, op, n); err != nil {
		return 0, err
	}
	if op == "put" {
		b.objects += n
		if err := b.saveCount(); err != nil {
			return 0, err
		}
	}
	after, err := b.waitIdle(ctx)
	return after.servers - before.servers, err
}

// waitIdle waits until the servers have no background work left, and returns their usage.
func (b *scaleBucket) waitIdle(ctx context.Context) (usage, error) {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	last, err := readUsage(b.State)
	for idle := 0; err == nil && idle < idleWindows; {
		if !retry.Pause(ctx, idleWindow) {
			return last, fmt.Errorf("wait for the servers to become idle: %w", ctx.Err())
		}
		previous := last.servers
		last, err = readUsage(b.State)
		idle++
		if last.servers-previous > idleCPU.Seconds()*float64(len(b.Nodes)) {
			idle = 0
		}
	}
	return last, err
}
