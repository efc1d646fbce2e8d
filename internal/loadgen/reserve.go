package loadgen

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"html"
	"io"
	"strings"

	"objstore/internal/edge/sigv4"
)

const (
	markerName = "objstore-bench.txt"
	markerText = "A benchmark overwrites and deletes objects under this prefix.\n"

	maxEmptyPages = 1000 // of one listing
)

// ErrPrefixInUse means that a benchmark could overwrite or delete objects that are not its own.
var ErrPrefixInUse = errors.New("the prefix is in use")

// stems returns how the keys of Run and of the RDMA benchmark begin, after the prefix.
func stems() []string { return []string{"0", "mixed/", "get-", "put-"} }

// Reserve keeps a benchmark from overwriting and deleting a user's objects. With the prefix "frames/", for example, it would
// take frames/0000000001 for one of its own. So a benchmark may use a prefix only if no key there begins with one of the stems,
// or if a marker object shows that a benchmark wrote those keys. Reserve checks this and writes the marker. release removes
// the marker unless such keys remain.
func Reserve(ctx context.Context, cfg Config) (release func(context.Context) error, err error) {
	g, err := newGenerator(ctx, &cfg)
	if err != nil {
		return nil, err
	}
	defer g.credentials.Close()
	c := g.client(0)
	defer c.shut()
	if err := c.makeBucket(ctx, cfg.Bucket); err != nil {
		return nil, err
	}
	marker, err := c.firstKey(ctx, &cfg, []string{markerName})
	if err != nil {
		return nil, err
	}
	release = func(ctx context.Context) error { return releasePrefix(ctx, &cfg) }
	if strings.HasSuffix(marker, markerName) {
		return release, nil
	}
	if key, err := c.firstKey(ctx, &cfg, stems()); err != nil {
		return nil, err
	} else if key != "" {
		return nil, fmt.Errorf("%w: bucket %s has the object %q, which the benchmark could overwrite or delete", ErrPrefixInUse, cfg.Bucket, key)
	}
	put := call{method: "PUT", path: markerPath(&cfg), body: []byte(markerText), hash: fmt.Sprintf("%x", sha256.Sum256([]byte(markerText)))}
	return release, c.send(ctx, put)
}

func releasePrefix(ctx context.Context, cfg *Config) error {
	g, err := newGenerator(ctx, cfg)
	if err != nil {
		return err
	}
	defer g.credentials.Close()
	c := g.client(0)
	defer c.shut()
	if key, err := c.firstKey(ctx, cfg, stems()); err != nil || key != "" {
		return err
	}
	return c.send(ctx, call{method: "DELETE", path: markerPath(cfg), hash: sigv4.EmptyPayload})
}

func markerPath(cfg *Config) string {
	return "/" + cfg.Bucket + "/" + sigv4.Escape(cfg.Prefix+markerName)
}

// firstKey returns a key that begins with the prefix and one of the stems, or "" if there is none.
func (c *client) firstKey(ctx context.Context, cfg *Config, stems []string) (string, error) {
	for _, stem := range stems {
		key, err := c.firstKeyUnder(ctx, cfg.Bucket, cfg.Prefix+stem)
		if err != nil {
			return "", fmt.Errorf("cannot tell whether the prefix is in use: %w", err)
		} else if key != "" {
			return key, nil
		}
	}
	return "", nil
}

func (c *client) firstKeyUnder(ctx context.Context, bucket, prefix string) (string, error) {
	resume := ""
	for range maxEmptyPages {
		var page []byte
		err := c.send(ctx, call{method: "GET", path: "/" + bucket, hash: sigv4.EmptyPayload,
			query: resume + "list-type=2&max-keys=1&prefix=" + sigv4.EscapeQuery(prefix),
			sink: func(_ answer, r io.Reader) (err error) {
				page, err = io.ReadAll(io.LimitReader(r, maxListBody))
				return err
			}})
		key, token := element(page, "Key"), element(page, "NextContinuationToken")
		if err != nil || key != "" || token == "" {
			return html.UnescapeString(key), err
		}
		resume = "continuation-token=" + sigv4.EscapeQuery(html.UnescapeString(token)) + "&"
	}
	return "", fmt.Errorf("the listing has %d pages without a key", maxEmptyPages)
}
