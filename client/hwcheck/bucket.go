package hwcheck

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"objstore/client"
	"objstore/internal/base/retry"
	"objstore/internal/verbs"
)

const (
	bucketPrefix = "objstore-rdma-check-"
	largeKey     = "large"
	removeLimit  = 20 * time.Second

	smallObjects = 8
	smallBytes   = 32 << 10 // several packets at every MTU
)

// bucket is the check's own bucket.
type bucket struct {
	name  string
	http  *client.Client
	keys  []string // that may exist
	small [smallObjects][]byte
}

func smallKey(i int) string { return fmt.Sprint("small-", i) }

// withBucket fills a new bucket over HTTP, calls use, and removes the bucket even if ctx has ended.
func (c *check) withBucket(ctx context.Context, use func()) {
	row := Row{Name: "temporary bucket", Expected: "this key can create, fill and delete a bucket"}
	cfg := c.opts.Client
	cfg.HTTPOnly = true
	plain, err := client.New(cfg)
	if err != nil {
		c.add(row, "", err)
		return
	}
	defer func() { _ = plain.Close() }() // it has no adapter
	b := &bucket{name: bucketPrefix + strings.ToLower(rand.Text()[:12]), http: plain}
	c.bucket = b
	if lock, err := verbs.ReadMemlock(); err == nil {
		c.fitMemlock(lock)
	}
	err = c.fillBucket(ctx)
	if err == nil {
		use()
	} else {
		c.add(row, "", fmt.Errorf("no transfer was checked: %w", withoutDetails(err)))
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status == http.StatusForbidden && len(b.keys) == 0 {
		return
	}
	if err := b.remove(ctx); err != nil {
		err = fmt.Errorf("delete the bucket %s yourself: %w", b.name, withoutDetails(err))
		c.opts.Progress("warning: " + err.Error())
		c.add(row, "", err)
	}
}

// fitMemlock lowers the size of large objects so that a buffer and the queues can be pinned.
func (c *check) fitMemlock(lock verbs.Memlock) {
	if lock.Exempt || lock.Limit < 0 || int64(c.opts.Size) <= lock.Limit/2 {
		return
	}
	c.opts.Size = max(int(lock.Limit/2), MinSize)
	c.add(Row{Name: "memlock limit"}, fmt.Sprintf("%d bytes, so large objects have only %d; raise it with ulimit -l unlimited",
		lock.Limit, c.opts.Size), nil)
}

func (c *check) fillBucket(ctx context.Context) error {
	b := c.bucket
	// A creation that is cancelled could take effect after the removal.
	create, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeLimit)
	defer cancel()
	if err := b.http.CreateBucket(create, b.name); err != nil {
		return err
	}
	c.large = contents(c.opts.Size)
	if err := b.put(ctx, largeKey, c.large); err != nil {
		return err
	}
	base := contents(smallBytes)
	for i := range b.small {
		b.small[i] = slices.Clone(base)
		for at := range base { // any two of them differ in every byte
			b.small[i][at] += byte(i)
		}
		if err := b.put(ctx, smallKey(i), b.small[i]); err != nil {
			return err
		}
	}
	return nil
}

func (b *bucket) put(ctx context.Context, key string, body []byte) error {
	b.willWrite(key)
	buffer, err := b.http.RegisterReadOnly(body)
	if err != nil {
		return err
	}
	_, err = b.http.Put(ctx, b.name, key, buffer, len(body))
	return errors.Join(err, buffer.Close())
}

// expect reads an object, and compares it with body.
func (b *bucket) expect(ctx context.Context, key string, body []byte) error {
	buffer, err := b.http.Alloc(len(body))
	if err != nil {
		return err
	}
	if _, err = b.http.Get(ctx, b.name, key, buffer, 0, 0); err == nil {
		if wrong := differing(buffer.Bytes(), body); wrong > 0 {
			err = mismatchf("%d of %d bytes are wrong", wrong, len(body))
		}
	}
	return errors.Join(err, buffer.Close())
}

// willWrite notes a key for remove. Call it before the PUT, whose outcome may remain unknown.
func (b *bucket) willWrite(key string) {
	if !slices.Contains(b.keys, key) {
		b.keys = append(b.keys, key)
	}
}

// remove deletes the objects and the bucket. It retries, because a cancelled PUT may end late.
func (b *bucket) remove(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeLimit)
	defer cancel()
	for {
		for _, key := range b.keys {
			_ = b.http.Delete(ctx, b.name, key) // an object that remains fails the next request
		}
		_, _, err := b.http.Do(ctx, http.MethodDelete, b.name, "", nil, nil)
		e, answered := errors.AsType[*client.Error](err)
		if err == nil || (answered && e.Code == "NoSuchBucket") {
			return nil
		}
		if (answered && e.Status == http.StatusForbidden) || !retry.Pause(ctx, declinePause) {
			return err
		}
	}
}

// contents returns random bytes, none of which is 0 or becomes 0 by adding less than smallObjects.
// A cleared buffer therefore shows which bytes have arrived.
func contents(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // it never fails
	for i := range b {
		b[i] = b[i]>>1 + 1
	}
	return b
}

// differing counts the positions at which two slices of one length differ. It begins at the end,
// because a transfer's last bytes are the likeliest to be late.
func differing(a, b []byte) (n int) {
	const block = 512
	for end := len(a); end > 0; end -= block {
		start := max(end-block, 0)
		if bytes.Equal(a[start:end], b[start:end]) {
			continue
		}
		inBlock := 0
		for i := start; i < end; i++ {
			if a[i] != b[i] {
				inBlock++
			}
		}
		n += max(inBlock, 1) // the bytes may have arrived since the comparison
	}
	return n
}
