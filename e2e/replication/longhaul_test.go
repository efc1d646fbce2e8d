package replication

import (
	"bytes"
	"context"
	"net"
	"net/url"
	"sync"
	"time"

	"objstore/internal/base/retry"
)

// A connection has at most 4 MiB in flight in each direction, like Linux's largest send buffer.
const (
	haulChunkBytes = 64 << 10
	haulChunks     = 64
)

// longHaul is a TCP proxy that stands for the link to a distant site. It delays every byte, and all
// connections share one rate toward the site.
type longHaul struct {
	url string
	cut func() // drops the bytes in flight, and refuses new connections

	roundTrip time.Duration
	mu        struct {
		sync.Mutex
		idleAt time.Time // when the bytes accepted so far have been sent
	}
}

// startLongHaul starts a link to a site. A rate of 0 is no limit.
func (r *rig) startLongHaul(to *site, roundTrip time.Duration, bytesPerSecond int) *longHaul {
	target, err := url.Parse(to.URL)
	r.Check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	r.Check(err)
	ctx, cancel := context.WithCancel(r.Context())
	var running sync.WaitGroup
	h := &longHaul{url: target.Scheme + "://" + listener.Addr().String(), roundTrip: roundTrip}
	h.cut = func() {
		cancel()
		_ = listener.Close() // it may be closed already
		running.Wait()
	}
	r.Cleanup(h.cut)
	running.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { h.connect(ctx, near, target.Host, bytesPerSecond) })
		}
	})
	return h
}

func (h *longHaul) connect(ctx context.Context, near net.Conn, address string, bytesPerSecond int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = near.Close() })
	retry.Pause(ctx, h.roundTrip) // the handshake
	far, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = far.Close() })
	var both sync.WaitGroup
	both.Go(func() { h.carry(ctx, far, near, bytesPerSecond) })
	h.carry(ctx, near, far, 0)
	both.Wait()
}

// carry forwards one direction of a connection until its sender closes it.
func (h *longHaul) carry(ctx context.Context, to, from net.Conn, bytesPerSecond int) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, haulChunks)
	go func() {
		defer close(inFlight)
		buf := make([]byte, haulChunkBytes)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			if bytesPerSecond > 0 {
				retry.Pause(ctx, h.reserve(time.Duration(n)*time.Second/time.Duration(bytesPerSecond)))
			}
			inFlight <- chunk{bytes.Clone(buf[:n]), time.Now().Add(h.roundTrip / 2)}
		}
	}()
	for c := range inFlight {
		if retry.Pause(ctx, time.Until(c.due)) {
			_, _ = to.Write(c.data) // the other direction notices a closed peer
		}
	}
	_ = to.Close()
}

// reserve occupies the link, and returns the time until that turn has ended.
func (h *longHaul) reserve(d time.Duration) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	wait := max(time.Until(h.mu.idleAt), 0) + d
	h.mu.idleAt = time.Now().Add(wait)
	return wait
}
