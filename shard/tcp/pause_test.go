package tcp_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

const (
	smallShard = 640 << 10
	largeShard = 2 << 20
)

// slowWrite is a shard that is written one block at a time.
type slowWrite struct {
	shard.Writer
	t    testing.TB
	pool *shard.Pool
	spec shard.Spec
	data []byte
	crcs []uint32
	at   int
}

func beginSlow(t testing.TB, ep shard.Endpoint, length uint64) *slowWrite {
	t.Helper()
	w := &slowWrite{t: t, pool: shard.NewPool(16 << 20)}
	w.spec, w.data, w.crcs = randomSpec(rand.New(rand.NewPCG(rand.Uint64(), 1)), length) // only the name is random
	var err error
	if w.Writer, err = ep.Create(t.Context(), w.spec); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.pool.Close)
	return w
}

func (w *slowWrite) append(ctx context.Context, n int) error {
	b, err := w.pool.Get(ctx, n)
	if err != nil {
		return err
	}
	defer b.Release()
	copy(b.B, w.data[w.at:])
	crcs := w.crcs[w.at/shard.BlockSize:][:shard.Blocks(uint64(n))]
	w.at += n
	return w.Append(ctx, b, b.B, crcs)
}

// step appends a block and pauses.
func (w *slowWrite) step() error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := w.append(ctx, shard.BlockSize); err != nil {
		return err
	}
	return w.Pause(ctx)
}

func (w *slowWrite) mustStep() *slowWrite {
	w.t.Helper()
	if err := w.step(); err != nil {
		w.t.Fatal(err)
	}
	return w
}

func (w *slowWrite) finish() error {
	ctx := within(w.t, patience)
	err := w.append(ctx, len(w.data)-w.at)
	if err == nil {
		_, err = w.Commit(ctx)
	}
	return err
}

func (w *slowWrite) mustFinish(m *shardtest.Mem) {
	w.t.Helper()
	if err := w.finish(); err != nil {
		w.t.Fatal(err)
	}
	if got, _ := m.Data(w.spec.Ref); !bytes.Equal(got, w.data) {
		w.t.Fatal("the stored shard differs")
	}
}

func wantErr(t *testing.T, err error, kind oerr.Kind) {
	t.Helper()
	if !oerr.Is(err, kind) {
		t.Fatalf("got %v, expected %v", err, kind)
	}
}

// otherNode returns node 3's view of n, which has a TLS port.
func (n *node) otherNode(t *testing.T) *tcp.Client {
	cfg := n.pki.Client(3)
	c, err := tcp.NewClient(tcp.Config{Resolve: func(ident.Node) (string, bool) { return n.addr, true },
		TLS: func(ident.Node) *tls.Config { return cfg }, DialTimeout: patience, TLSTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestPausedWritersShareOneConnectionAndHoldNoBuffer(t *testing.T) {
	for name, o := range map[string]options{"tls": {}, "plain": {plain: true}, "rdma": {mover: shardtest.NewMemory()}} {
		t.Run(name, func(t *testing.T) {
			m, counts := shardtest.NewMem(3), newTally()
			o.client.MaxConns, o.client.Fallback = 1, counts.reason
			n := start(t, m, o)
			ep := shard.Counted(n.ep, "tcp", counts.count)
			var writes []*slowWrite
			for range 4 {
				writes = append(writes, beginSlow(t, ep, smallShard), beginSlow(t, ep, largeShard))
			}
			for range 5 {
				for _, w := range writes {
					w.mustStep()
					if here, there := w.pool.InUse(), n.pool.InUse(); here+there+int64(m.ActiveWriters()) != 0 {
						t.Fatalf("after a pause: buffers of %d and %d bytes, %d active writers", here, there, m.ActiveWriters())
					}
				}
			}
			if got := n.server.Metrics().Paused; got != 8 {
				t.Errorf("%d writers count as paused", got)
			}
			for _, w := range writes {
				w.mustFinish(m)
			}
			testwait.Until(t, "the table is empty", func() bool { return n.server.Metrics().Paused == 0 })
			if got := n.client.Metrics().Dials; got != 1 {
				t.Errorf("%d dials", got)
			}
			transport := map[bool]string{false: "tcp", true: "rdma"}[o.mover != nil]
			if sent, reasons := counts.take(); sent[transport] != 4*(smallShard+largeShard) || len(sent) != 1 || len(reasons) != 0 {
				t.Errorf("bytes %v, fallbacks %v; expected all by %s", sent, reasons, transport)
			}
		})
	}
}

// Writers that each keep one buffer and wait for another would fill the pool and block each other.
func TestASmallShardThatIsPulledInPiecesKeepsNoBufferBetweenThem(t *testing.T) {
	m := shardtest.NewMem(3)
	n := start(t, m, options{mover: shardtest.NewMemory()})
	w := beginSlow(t, n.ep, smallShard)
	if err := w.append(within(t, patience), shard.BlockSize); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the piece is stored and its buffer is free", func() bool { return w.pool.InUse()+n.pool.InUse() == 0 })
	w.mustFinish(m)
}

func TestAPausedShardFallsBackOnce(t *testing.T) {
	m := shardtest.NewMem(3)
	mover := shardtest.NewMemory()
	counts := newTally()
	n := start(t, m, options{mover: mover, client: tcp.Config{Fallback: counts.reason}})
	w := beginSlow(t, shard.Counted(n.ep, "rdma", counts.count), largeShard).mustStep()
	mover.SetFault(func(_ context.Context, pull bool, _ uint64, _ []byte) error {
		if pull {
			return shard.Unmoved("test", shard.ReasonStalled, "injected")
		}
		return nil
	})
	w.mustStep().mustStep().mustFinish(m)
	sent, reasons := counts.take()
	if sent["rdma"] != shard.BlockSize || sent["tcp"] != largeShard-shard.BlockSize || reasons[shard.ReasonStalled] != 1 {
		t.Errorf("bytes %v, fallbacks %v", sent, reasons)
	}
}

func TestAPausedWriterOutlivesItsConnectionAndTheDeadlineOfItsPause(t *testing.T) {
	m := shardtest.NewMem(3)
	n := start(t, m, options{})
	w := beginSlow(t, n.ep, smallShard).mustStep()
	n.client.ExpireIdleDeadlines(2)
	w.mustStep()
	if got := n.client.Metrics().Dials; got != 1 {
		t.Errorf("%d dials: an idle connection counted as dead", got)
	}
	n.client.CloseIdle(2) // as when its certificate is retired
	testwait.Until(t, "the server has no connection", func() bool { return n.server.Metrics().Conns == 0 })
	w.mustStep().mustFinish(m)
}

func TestOneNodeCannotFillTheTableOfPausedWriters(t *testing.T) {
	m := shardtest.NewMem(3)
	n := start(t, m, options{server: tcp.ServerConfig{MaxPaused: 4}})
	var writes []*slowWrite
	for range 3 {
		writes = append(writes, beginSlow(t, n.ep, smallShard).mustStep())
	}
	wantErr(t, beginSlow(t, n.ep, smallShard).step(), oerr.Busy)
	beginSlow(t, n.ep, largeShard).mustFinish(m) // it never pauses
	other := beginSlow(t, n.otherNode(t).Endpoint(2), smallShard).mustStep()
	writes[0].mustStep().mustFinish(m) // in a full table
	other.mustFinish(m)
	writes[1].Abort(nil)
	testwait.Until(t, "there is room again", func() bool { return n.server.Metrics().Paused == 1 && m.Writers() == 1 })
	beginSlow(t, n.ep, smallShard).mustStep().mustFinish(m)
}

func TestOnlyItsOwnNodeContinuesAPausedWriterAndOnlyWhereItPaused(t *testing.T) {
	m := shardtest.NewMem(3)
	n := start(t, m, options{})
	w := beginSlow(t, n.ep, smallShard).mustStep().mustStep()
	other := n.otherNode(t)
	copyOf := func(c *tcp.Client, at int) *slowWrite {
		x := *w
		x.Writer, x.at = c.CopyPaused(2, w.Writer, uint64(at)), at
		return &x
	}
	wantErr(t, copyOf(other, w.at).finish(), oerr.Unavailable)
	other.AbortPaused(2, w.Writer)
	wantErr(t, copyOf(n.client, w.at-shard.BlockSize).finish(), oerr.InvalidArgument)
	wantErr(t, copyOf(n.client, w.at+shard.BlockSize).finish(), oerr.InvalidArgument)

	var once sync.Once
	entered, release := make(chan struct{}), make(chan struct{})
	m.SetFault(func(context.Context, shardtest.Call) error {
		once.Do(func() {
			close(entered)
			<-release
		})
		return nil
	})
	twin, stepped := copyOf(n.client, w.at), make(chan error, 1)
	go func() { stepped <- w.step() }()
	select {
	case <-entered:
	case err := <-stepped:
		t.Fatalf("the writer was harmed: %v", err)
	}
	err := twin.finish()
	close(release)
	wantErr(t, err, oerr.InProgress)
	if err := <-stepped; err != nil {
		t.Fatal(err)
	}
	w.mustFinish(m)
}

func TestAResumeAfterARestartFails(t *testing.T) {
	m, mover := shardtest.NewMem(3), shardtest.NewMemory()
	n := start(t, m, options{mover: mover})
	writes := []*slowWrite{beginSlow(t, n.ep, largeShard).mustStep(), beginSlow(t, n.client.Endpoint(2), largeShard).mustStep(),
		beginSlow(t, n.client.Endpoint(2), smallShard).mustStep()}
	n.server.Close()
	if m.Writers() != 0 || n.server.Metrics().Paused != 0 {
		t.Fatalf("%d writers are left after Close", m.Writers())
	}
	wantErr(t, beginSlow(t, n.ep, smallShard).step(), oerr.Unavailable)
	n.restart(t, m)
	for _, w := range writes { // the first may meet a stale connection
		wantErr(t, w.finish(), oerr.Unavailable)
	}
	if m.Shards() != 0 || n.client.Metrics().Garbage != 0 {
		t.Errorf("%d shards, metrics %+v", m.Shards(), n.client.Metrics())
	}
	testwait.Until(t, "a new shard is written", func() bool { return beginSlow(t, n.ep, smallShard).finish() == nil })
}

func TestAPausedWriterExpiresWithoutRenewals(t *testing.T) {
	m := shardtest.NewMem(3)
	n := start(t, m, options{server: tcp.ServerConfig{PauseLease: time.Millisecond}, client: tcp.Config{RenewEvery: time.Hour}})
	w := beginSlow(t, n.ep, smallShard).mustStep()
	testwait.Until(t, "the writer has expired", func() bool { return m.Writers() == 0 && n.server.Metrics().Paused == 0 })
	wantErr(t, w.finish(), oerr.Unavailable)
}
