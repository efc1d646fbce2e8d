package main

import (
	"bufio"
	"bytes"
	"context"
	crand "crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/sigv4"
)

const (
	bucketPath     = "/scale"
	connections    = 32
	listDivisor    = 10 // a page of 1,000 keys costs about as much as ten other requests
	maxObjectBytes = 1 << 20
	requestTimeout = time.Minute
)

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

// key names object i. Consecutive objects get unrelated keys, so that writes land all over the key space.
func key(i int) string {
	sum := sha256.Sum256(fmt.Append(nil, i))
	return "data/" + hex.EncodeToString(sum[:12])
}

// request returns request number i of a round.
func (c *cluster) request(op string, i int) (sigv4.Request, []byte) {
	object := rand.IntN(max(c.objects, 1))
	switch op {
	case "get":
		return sigv4.Request{Method: http.MethodGet, Path: bucketPath + "/" + key(object), Hash: sigv4.EmptyPayload}, nil
	case "list":
		query := "list-type=2&max-keys=1000&start-after=" + sigv4.EscapeQuery(key(object))
		return sigv4.Request{Method: http.MethodGet, Path: bucketPath, Query: query, Hash: sigv4.EmptyPayload}, nil
	case "put":
		object = c.objects + i
	}
	b := c.bodies[rand.IntN(len(c.bodies))]
	return sigv4.Request{Method: http.MethodPut, Path: bucketPath + "/" + key(object), Hash: b.hash}, b.data
}

// send issues n requests, spread over the nodes. It stops at the first one that fails.
func (c *cluster) send(ctx context.Context, op string, n int) error {
	var next atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for worker := range connections {
		g.Go(func() error {
			conn, err := c.dial(ctx, worker%len(c.state.Nodes))
			if err != nil {
				return err
			}
			for err == nil {
				i := int(next.Add(1)) - 1
				if err = ctx.Err(); err != nil || i >= n {
					break
				}
				err = conn.do(c.request(op, i))
			}
			return errors.Join(err, conn.Close())
		})
	}
	return g.Wait()
}

func (c *cluster) createBucket(ctx context.Context) error {
	conn, err := c.dial(ctx, 0)
	if err != nil {
		return err
	}
	err = conn.do(sigv4.Request{Method: http.MethodPut, Path: bucketPath, Hash: sigv4.EmptyPayload}, nil)
	return errors.Join(err, conn.Close())
}

// connection sends one request at a time. It avoids http.Client, whose goroutines would take CPU from the servers.
type connection struct {
	net.Conn
	reader *bufio.Reader
	signer *sigv4.Signer
	host   string
	buf    bytes.Buffer
}

func (c *cluster) dial(ctx context.Context, node int) (*connection, error) {
	s := c.state
	host := strings.TrimPrefix(s.Nodes[node].S3, "http://")
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", host)
	if err != nil {
		return nil, err
	}
	return &connection{Conn: conn, reader: bufio.NewReaderSize(conn, 64<<10), host: host, signer: sigv4.New(s.AccessKey, s.SecretKey, s.Region, "s3")}, nil
}

// do returns an error unless the response is a complete 200.
func (c *connection) do(r sigv4.Request, body []byte) error {
	now := time.Now()
	r.Host = c.host
	date, auth := c.signer.Sign(now, r)
	target := strings.TrimSuffix(r.Path+"?"+r.Query, "?")
	c.buf.Reset()
	fmt.Fprintf(&c.buf, "%s %s HTTP/1.1\r\nHost: %s\r\nX-Amz-Content-Sha256: %s\r\nX-Amz-Date: %s\r\nAuthorization: %s\r\nContent-Length: %d\r\n\r\n%s",
		r.Method, target, r.Host, r.Hash, date, auth, len(body), body)
	if err := c.SetDeadline(now.Add(requestTimeout)); err != nil {
		return err
	}
	if _, err := c.buf.WriteTo(c.Conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return fmt.Errorf("%s %s: %w", r.Method, target, err)
	}
	defer resp.Body.Close()
	if _, err := c.buf.ReadFrom(resp.Body); err != nil {
		return fmt.Errorf("%s %s: %w", r.Method, target, err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s: %.300s", r.Method, target, resp.Status, c.buf.Bytes())
	}
	return nil
}
