package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/edge/sigv4"
)

// startProfiles records a profile of each node for d, into PREFIX-NODE.pprof. kind is its name
// below /debug/pprof, which is "profile" for the CPU. wait returns when all are saved.
func (c *cluster) startProfiles(ctx context.Context, kind, prefix string, d time.Duration) (wait func() error) {
	query := fmt.Sprintf("seconds=%.0f", math.Ceil(d.Seconds()))
	var g errgroup.Group
	for _, n := range c.Nodes {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, d+time.Minute)
			defer cancel()
			body, err := c.adminGet(ctx, n.Admin, "/debug/pprof/"+kind, query)
			if err != nil {
				return fmt.Errorf("profile %s: %w", n.Name, err)
			}
			if err := os.MkdirAll(filepath.Dir(prefix), 0o755); err != nil {
				return err
			}
			return os.WriteFile(prefix+"-"+n.Name+".pprof", body, 0o644)
		})
	}
	return g.Wait
}

// adminGet is httpGet with root's signature.
func (c *cluster) adminGet(ctx context.Context, endpoint, path, query string) ([]byte, error) {
	_, host, _ := strings.Cut(endpoint, "://")
	date, auth := sigv4.New(c.AccessKey, c.SecretKey, c.Region, "s3").Sign(time.Now(),
		sigv4.Request{Method: http.MethodGet, Host: host, Path: path, Query: query, Hash: sigv4.UnsignedPayload})
	header := http.Header{"X-Amz-Date": {date}, "X-Amz-Content-Sha256": {sigv4.UnsignedPayload}, "Authorization": {auth}}
	return c.httpGet(ctx, endpoint+path+"?"+query, header)
}

// httpGet returns the body of a 200 response. Any other status is an error.
func (c *cluster) httpGet(ctx context.Context, url string, header http.Header) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Header, req.Close = header, true
	hc := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: c.roots}}}
	resp, err := hc.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s %.200s", url, resp.Status, body)
	}
	return body, err
}
