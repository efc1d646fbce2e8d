package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	loadKeys  = 6                      // in each bucket; they are overwritten in turn
	loadPause = 200 * time.Millisecond // between the writes of one client, to leave CPU for the nodes
)

// load is one client for each metadata group. Each keeps overwriting the objects of its own bucket.
type load struct {
	c      *testCluster
	writes [groupCount]atomic.Int64
	failed atomic.Pointer[error]
}

func loadBucket(client int) string { return fmt.Sprint("load-", client) }

// balancedClient has the SDK's default retries. It connects as a client does to a name with one address for each node:
// it takes them in turn and skips those that refuse.
func (c *testCluster) balancedClient() *s3.Client {
	var turn atomic.Uint32
	dial := func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		first := int(turn.Add(1))
		for i := range nodeCount {
			if conn, err = new(net.Dialer).DialContext(ctx, network, c.nodes[(first+i)%nodeCount].Host+":9000"); err == nil {
				break
			}
		}
		return conn, err
	}
	return s3.New(s3.Options{BaseEndpoint: new(c.nodes[0].S3()), Region: region, UsePathStyle: true,
		Credentials: c.nodes[0].s3.Options().Credentials,
		HTTPClient:  &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}})
}

// underLoad runs f while the clients work. Any error that a client sees fails the test. Every object is read back after
// it is written and again before it is overwritten; the last versions go into the manifest. Each write is followed by one that
// must be refused, which leaves a refusal in the replicas' retry rows.
func (c *testCluster) underLoad(m manifest, f func(*load)) {
	l, done := &load{c: c}, make(chan struct{})
	var clients sync.WaitGroup
	var writers [groupCount]writer
	var digests [groupCount]map[string]string
	stop := sync.OnceFunc(func() {
		close(done)
		clients.Wait()
	})
	defer stop()
	for i := range groupCount {
		writers[i], digests[i] = m.writer(c.t, c.nodes[0], loadBucket(i)), map[string]string{}
		for key, o := range writers[i].Objects {
			digests[i][key] = o.SHA256
		}
		clients.Go(func() {
			if err := l.run(i, writers[i].bucket, digests[i], done); err != nil {
				l.failed.Store(&err)
			}
		})
	}
	f(l)
	l.awaitProgress()
	stop()
	l.checkNoFailure()
	for i, w := range writers {
		for key, sha256 := range digests[i] {
			w.record(key, sha256)
		}
	}
	c.t.Logf("writes by client: %d", l.counts())
}

func (l *load) run(client int, bucket *string, digests map[string]string, done <-chan struct{}) error {
	ctx := l.c.t.Context()
	api := l.c.balancedClient()
	tick := time.Tick(loadPause)
	read := func(key string) error {
		out, err := api.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: &key})
		if err != nil {
			return err
		}
		defer out.Body.Close()
		data, err := io.ReadAll(out.Body)
		if err == nil && digest(data) != digests[key] {
			err = fmt.Errorf("%s/%s differs from its last acknowledged write", *bucket, key)
		}
		return err
	}
	sizes := []int{inlineSize, mibShards, 1, inlineSize + 1, fileSize, mibShards, segmentSize}
	for n := 0; ; n++ {
		select {
		case <-done:
			return nil
		case <-tick:
		}
		key := fmt.Sprint("key-", n%loadKeys)
		if digests[key] != "" {
			if err := read(key); err != nil {
				return err
			}
		}
		data := body(fmt.Sprint(n, *bucket, digests[key]), sizes[n%len(sizes)])
		if _, err := api.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: &key, Body: bytes.NewReader(data)}); err != nil {
			return err
		}
		digests[key] = digest(data)
		_, err := api.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: &key, IfNoneMatch: new("*"), Body: strings.NewReader("refused")})
		if errorCode(err) != "PreconditionFailed" {
			return errors.Join(fmt.Errorf("a conditional write of %s/%s was not refused", *bucket, key), err)
		}
		if err := read(key); err != nil {
			return err
		}
		l.writes[client].Add(1)
	}
}

func (l *load) counts() (counts [groupCount]int64) {
	for i := range counts {
		counts[i] = l.writes[i].Load()
	}
	return counts
}

func (l *load) checkNoFailure() {
	if err := l.failed.Load(); err != nil {
		l.c.t.Fatalf("a client saw a failure: %v", *err)
	}
}

// awaitProgress waits until every client has begun and finished a write.
func (l *load) awaitProgress() {
	before := l.counts()
	l.c.poll("the clients to make progress", func() error {
		l.checkNoFailure()
		for i, n := range l.counts() {
			if n < before[i]+2 {
				return fmt.Errorf("client %d is at write %d", i, n)
			}
		}
		return nil
	})
}
