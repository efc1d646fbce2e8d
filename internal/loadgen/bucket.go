package loadgen

import (
	"context"
	"errors"
	"fmt"
	"io"

	"objstore/internal/edge/sigv4"
)

const (
	statusNotFound       = 404
	statusConflict       = 409
	statusNotImplemented = 501
)

// statusOf returns the status of a response that was not 2xx, or 0 for any other error.
func statusOf(err error) int {
	if refused, ok := errors.AsType[*statusError](err); ok {
		return refused.status
	}
	return 0
}

// makeBucket looks before it creates. A user may have no right to create a bucket that they can
// use, and on AWS, creating an existing bucket resets its ACL.
func (c *client) makeBucket(ctx context.Context, bucket string) error {
	absent := c.send(ctx, call{method: "HEAD", path: "/" + bucket, hash: sigv4.EmptyPayload})
	if absent == nil {
		return nil
	}
	err := c.send(ctx, call{method: "PUT", path: "/" + bucket, hash: sigv4.EmptyPayload})
	refused, _ := errors.AsType[*statusError](err)
	denied := refused != nil && refused.code == "AccessDenied"
	switch {
	case err == nil || statusOf(err) == statusConflict || (denied && statusOf(absent) != statusNotFound):
		return nil // the first operation shows whether this user may use it
	case denied:
		return fmt.Errorf("make bucket %s: %w; name an existing bucket with --bucket", bucket, err)
	}
	return fmt.Errorf("make bucket %s: %w", bucket, err)
}

// KeepsVersions reports whether a delete in the bucket would leave the object's data behind. The
// answer is false for a bucket that does not exist.
func KeepsVersions(ctx context.Context, cfg Config) (bool, error) {
	g, err := newGenerator(ctx, &cfg)
	if err != nil {
		return false, err
	}
	defer g.credentials.Close()
	c := g.client(0)
	defer c.shut()
	var document []byte
	err = c.send(ctx, call{method: "GET", path: "/" + cfg.Bucket, query: "versioning=", hash: sigv4.EmptyPayload,
		sink: func(_ answer, r io.Reader) (err error) {
			document, err = io.ReadAll(io.LimitReader(r, maxErrorBody))
			return err
		}})
	if status := statusOf(err); status == statusNotFound || status == statusNotImplemented {
		return false, nil
	}
	return element(document, "Status") == "Enabled", err
}
