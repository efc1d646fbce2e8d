package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/base/retry"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// Sizes of bodies that are stored in the metadata, and as shards.
const (
	inlineSize  = 3 << 10
	shardedSize = 90 << 10
)

const (
	ledgerKeys    = 8                      // of each bucket, so that most versions are noncurrent
	ledgerPace    = 200 * time.Millisecond // between two writes of a load through one node
	ledgerTimeout = 30 * time.Second       // of one request: longer than a gateway retries
)

// ledger writes to versioned buckets and remembers every version that was acknowledged, so that a
// test can show that none was lost. It also records the outcome of every single request.
type ledger struct {
	tb      testing.TB
	rc      *rawClient
	buckets []string
	// encrypted lists the buckets that have a default encryption.
	encrypted []string

	mu       sync.Mutex
	writes   int
	versions []ledgerVersion
	attempts []attempt
}

// ledgerVersion is an acknowledged write. Its body is rawBody(name, size).
type ledgerVersion struct {
	bucket, key, id string
	name            string
	size            int
}

// attempt is one request, without retries.
type attempt struct {
	via          string
	began, ended time.Time
	err          error
}

// newLedger creates versioned buckets. Use several, so that all metadata groups take part.
func (c *lan) newLedger(buckets int) *ledger {
	c.tb.Helper()
	l := &ledger{tb: c.tb, rc: newRawClient(c.cluster, ledgerTimeout)}
	c.tb.Cleanup(l.rc.close)
	via := c.running()[0]
	for i := range buckets {
		bucket := fmt.Sprint("ledger-", i)
		c.await("bucket "+bucket, func() error {
			a, err := l.rc.do(c.tb.Context(), via.S3, http.MethodPut, bucket, "", "", nil)
			if err == nil && (a.status == http.StatusOK || strings.Contains(string(a.body), alreadyMine)) {
				a, err = l.rc.do(c.tb.Context(), via.S3, http.MethodPut, bucket, "", "versioning=", versioningXML("Enabled"))
			}
			return unlessOK(a, err)
		})
		l.buckets = append(l.buckets, bucket)
	}
	return l
}

// encrypt gives a bucket a default encryption. Call it before the first write. The nodes need a master key.
func (l *ledger) encrypt(via *machine, bucket, algorithm string) {
	l.tb.Helper()
	config := "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>" + algorithm +
		"</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
	testwait.Await(l.tb, "the default encryption of "+bucket, func() error {
		return unlessOK(l.rc.do(l.tb.Context(), via.S3, http.MethodPut, bucket, "", "encryption=", []byte(config)))
	})
	l.encrypted = append(l.encrypted, bucket)
}

// statusError is an answer other than 200.
type statusError struct {
	status int
	body   string
}

func (e statusError) Error() string { return fmt.Sprintf("status %d: %s", e.status, e.body) }

func unlessOK(a rawAnswer, err error) error {
	if err == nil && a.status != http.StatusOK {
		return statusError{a.status, string(tail(a.body, 400))}
	}
	return err
}

func (l *ledger) record(via *machine, began time.Time, what string, err error) error {
	if err != nil {
		err = fmt.Errorf("%s through %s at %s: %w", what, via.Name, began.Format("15:04:05.000"), err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.attempts = append(l.attempts, attempt{via.Name, began, time.Now(), err})
	return err
}

// put makes one attempt to write a new version.
func (l *ledger) put(via *machine, bucket string, size int) (ledgerVersion, error) {
	l.mu.Lock()
	l.writes++
	name := marked(fmt.Sprint("write-", l.writes), slices.Contains(l.encrypted, bucket))
	v := ledgerVersion{bucket: bucket, key: fmt.Sprint("key-", l.writes%ledgerKeys), name: name, size: size}
	l.mu.Unlock()
	began := time.Now()
	a, err := l.rc.do(context.Background(), via.S3, http.MethodPut, bucket, v.key, "", rawBody(v.name, size))
	if err = unlessOK(a, err); err == nil {
		v.id = a.header.Get("X-Amz-Version-Id")
		l.mu.Lock()
		l.versions = append(l.versions, v)
		l.mu.Unlock()
	}
	return v, l.record(via, began, fmt.Sprintf("PUT of %d bytes to %s/%s", size, bucket, v.key), err)
}

// get makes one attempt to read a version. A wrong body, a wrong encryption or a 404 also fails the test.
func (l *ledger) get(via *machine, v ledgerVersion) error {
	began, what := time.Now(), fmt.Sprintf("GET of %s/%s, version %s", v.bucket, v.key, v.id)
	a, err := l.rc.do(context.Background(), via.S3, http.MethodGet, v.bucket, v.key, "versionId="+url.QueryEscape(v.id), nil)
	switch {
	case err == nil && a.status == http.StatusNotFound:
		l.tb.Errorf("%s through %s: the acknowledged version is lost", what, via.Name)
		return nil
	case err == nil && a.status == http.StatusOK && !bytes.Equal(a.body, rawBody(v.name, v.size)):
		l.tb.Errorf("%s through %s: the body differs", what, via.Name)
	case err == nil && a.status == http.StatusOK:
		if err := a.checkEncryption(); err != nil {
			l.tb.Errorf("%s through %s: %v", what, via.Name, err)
		}
	}
	return l.record(via, began, what, unlessOK(a, err))
}

// round writes and reads back an inline and a sharded version in every bucket, through each node.
// It makes one attempt each, and returns the first failure.
func (l *ledger) round(via ...*machine) error {
	var g errgroup.Group
	for _, m := range via {
		for _, bucket := range l.buckets {
			g.Go(func() error {
				for _, size := range []int{inlineSize, shardedSize} {
					v, err := l.put(m, bucket, size)
					if err == nil {
						err = l.get(m, v)
					}
					if err != nil {
						return err
					}
				}
				return nil
			})
		}
	}
	return g.Wait()
}

// awaitServing waits until a whole round succeeds.
func (l *ledger) awaitServing(via ...*machine) {
	l.tb.Helper()
	testwait.Await(l.tb, "every bucket to serve", func() error { return l.round(via...) })
}

// load writes and reads through each node until stop is called, which waits for open requests.
// Failed requests are only recorded: see failures.
func (l *ledger) load(via ...*machine) (stop func()) {
	ctx, cancel := context.WithCancel(l.tb.Context())
	var clients sync.WaitGroup
	for first, m := range via {
		clients.Go(func() {
			for i := first; retry.Pause(ctx, ledgerPace); i++ {
				size := []int{inlineSize, shardedSize}[i/len(l.buckets)%2]
				if v, err := l.put(m, l.buckets[i%len(l.buckets)], size); err == nil {
					_ = l.get(m, v) // recorded
				}
			}
		})
	}
	stop = func() {
		cancel()
		clients.Wait()
	}
	l.tb.Cleanup(stop)
	return stop
}

// since returns the finished requests that began at or after a time.
func (l *ledger) since(t time.Time) []attempt {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.attempts), func(a attempt) bool { return a.began.Before(t) })
}

// failures returns the errors of the requests that began at or after a time.
func (l *ledger) failures(t time.Time) (errs []error) {
	for _, a := range l.since(t) {
		if a.err != nil {
			errs = append(errs, a.err)
		}
	}
	return errs
}

// acknowledged returns the versions that were acknowledged so far.
func (l *ledger) acknowledged() []ledgerVersion {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.versions)
}

// verify reads every acknowledged version, through the given nodes in turn. It waits while a node
// cannot answer, but fails on any 404 or wrong body.
func (l *ledger) verify(via ...*machine) {
	l.tb.Helper()
	versions := l.acknowledged()
	if len(versions) == 0 {
		l.tb.Fatal("no version was acknowledged")
	}
	g, ctx := errgroup.WithContext(l.tb.Context())
	g.SetLimit(8)
	for i, v := range versions {
		g.Go(func() error {
			return testcluster.Poll(ctx, patience.Limit, "an acknowledged version", func() error { return l.get(via[i%len(via)], v) })
		})
	}
	must.Succeed(l.tb, g.Wait())
	l.tb.Logf("read %d acknowledged versions", len(versions))
}
