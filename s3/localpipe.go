package s3

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"objstore/internal/base/retry"
)

// localPipeBytes is what read.PacedWriter promises to take without waiting.
const localPipeBytes = 64 << 10

// localPipe is a handler's http.ResponseWriter at one end, and a response's body at the other.
// Unlike io.Pipe, it lets a write give up at a deadline. A download for a slow or stalled
// replication target therefore holds none of the engine's buffers.
type localPipe struct {
	ctx    context.Context
	cancel context.CancelFunc
	header http.Header
	head   *http.Response // nil until WriteHeader
	err    error          // what follows the last byte; set before ended is closed

	begun, ended    chan struct{} // closed by WriteHeader and finish
	filled, drained chan struct{} // signals
	mu              struct {
		sync.Mutex
		buffer bytes.Buffer
	}
}

func newLocalPipe(ctx context.Context, cancel context.CancelFunc) *localPipe {
	return &localPipe{ctx: ctx, cancel: cancel, header: http.Header{},
		begun: make(chan struct{}), ended: make(chan struct{}),
		filled: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
}

func (p *localPipe) Header() http.Header { return p.header }

func (p *localPipe) WriteHeader(status int) {
	if p.head != nil || status < http.StatusOK {
		return
	}
	header := make(http.Header, len(p.header))
	for name, values := range p.header { // the handler spells some names as S3 does
		header[http.CanonicalHeaderKey(name)] = values
	}
	length, err := strconv.ParseInt(header.Get("Content-Length"), 10, 64)
	if err != nil {
		length = -1
	}
	p.head = &http.Response{StatusCode: status, Status: strconv.Itoa(status) + " " + http.StatusText(status),
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: header, ContentLength: length, Body: p}
	close(p.begun)
}

func (p *localPipe) Write(b []byte) (int, error) { return p.offer(b, time.Time{}) }

// offer writes what finds room by the deadline. The zero deadline never comes.
func (p *localPipe) offer(b []byte, deadline time.Time) (n int, _ error) {
	p.WriteHeader(http.StatusOK)
	var expired <-chan time.Time
	for {
		p.mu.Lock()
		part := b[n:min(len(b), n+localPipeBytes-p.mu.buffer.Len())]
		p.mu.buffer.Write(part)
		p.mu.Unlock()
		retry.Signal(p.filled)
		n += len(part)
		if n == len(b) {
			return n, nil
		}
		if expired == nil && !deadline.IsZero() {
			expired = time.After(time.Until(deadline))
		}
		select {
		case <-p.drained:
		case <-expired:
			return n, nil
		case <-p.ctx.Done():
			return n, p.ctx.Err()
		}
	}
}

// wait returns when everything has been read.
func (p *localPipe) wait(ctx context.Context) error {
	for p.buffered() > 0 {
		select {
		case <-p.drained:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (p *localPipe) buffered() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.buffer.Len()
}

// finish is called when the handler has returned. A cancelled one may have cut its body short.
func (p *localPipe) finish(err error) {
	p.WriteHeader(http.StatusInternalServerError) // only if the handler has not answered
	p.err = cmp.Or(p.ctx.Err(), err, io.EOF)
	close(p.ended)
}

// response waits for the status and the headers.
func (p *localPipe) response(r *http.Request) (*http.Response, error) {
	<-p.begun
	if err := p.ctx.Err(); err != nil {
		return nil, cmp.Or(p.Close(), err)
	}
	p.head.Request = r
	return p.head, nil
}

func (p *localPipe) Read(b []byte) (int, error) {
	for {
		p.mu.Lock()
		n := copy(b, p.mu.buffer.Next(len(b)))
		if p.mu.buffer.Len() == 0 {
			retry.Signal(p.drained)
		}
		p.mu.Unlock()
		if n > 0 || len(b) == 0 {
			return n, nil
		}
		select {
		case <-p.filled:
		case <-p.ended:
			if p.buffered() == 0 {
				return 0, p.err
			}
		}
	}
}

func (p *localPipe) Close() error {
	p.cancel()
	<-p.ended
	return nil
}
