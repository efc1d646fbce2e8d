package pair

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
	"objstore/internal/wire/wiretest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

const (
	servesFor   = 14 * time.Minute // at most; machine 1 says when it has done
	maxQuestion = 64 << 10
	askLimit    = 30 * time.Second
)

// turn asks machine 2 to turn one of the suite's switches.
type turn struct {
	Switch string       `json:"switch"`
	On     bool         `json:"on,omitempty"`
	Epoch  uint64       `json:"epoch,omitempty"`
	Ref    shard.Ref    `json:"ref"`
	Offset uint64       `json:"offset,omitempty"`
	Kind   oerr.Kind    `json:"kind,omitempty"`
	Op     shardtest.Op `json:"op,omitempty"`
}

// state is the answer.
type state struct {
	Done   bool   `json:"done"`   // what Corrupt returns
	InUse  int64  `json:"in_use"` // bytes of the far side's pools
	Shards int    `json:"shards"` // on the far drives
	Error  string `json:"error,omitempty"`
}

// drives is the endpoint that machine 2 serves: the drives of the case under way.
type drives struct{ now atomic.Pointer[shardtest.Mem] }

func (d *drives) fresh() { d.now.Store(shardtest.NewMem(farDrive)) }

func (d *drives) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	return d.now.Load().Create(ctx, spec)
}
func (d *drives) Read(ctx context.Context, r shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	return d.now.Load().Read(ctx, r, nil, dst)
}

func (d *drives) ReadChecked(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) error {
	return shard.ReadThenCheck(ctx, d, req, buf, dst)
}
func (d *drives) ReadBatch(ctx context.Context, reads []*shard.BatchRead) {
	shard.ReadEach(ctx, d, reads)
}
func (*drives) CountingItself(shard.Count) shard.Endpoint { return nil }

func (d *drives) Stat(ctx context.Context, r shard.Ref, verify bool) (shard.Info, error) {
	return d.now.Load().Stat(ctx, r, verify)
}
func (d *drives) Delete(ctx context.Context, refs []shard.Ref) []error {
	return d.now.Load().Delete(ctx, refs)
}
func (d *drives) List(ctx context.Context, x ident.Drive, after ident.ID, i uint8, max int) ([]shard.Info, error) {
	return d.now.Load().List(ctx, x, after, i, max)
}

// turn does what machine 1 asks.
func (d *drives) turn(q turn) (done bool, err error) {
	m := d.now.Load()
	s := shardtest.MemSubject(m, farDrive)
	switch q.Switch {
	case "fresh":
		d.fresh()
	case "epoch":
		s.SetMinEpoch(q.Epoch)
	case "format":
		s.Format()
	case "corrupt":
		return s.Corrupt(q.Ref, q.Offset), nil
	case "hang":
		if q.On {
			s.Hang() // ended by what lets calls pass again
		} else {
			m.SetFault(nil)
		}
	case "full":
		s.SetFull(q.On)
	case "fenced":
		s.SetFenced(q.On)
	case "down":
		s.SetDown(q.On)
	case "fail":
		if q.On {
			s.Fail(q.Kind, q.Op)
		} else {
			m.SetFault(nil)
		}
	case "look":
	default:
		return false, fmt.Errorf("read switch %q", q.Switch)
	}
	return true, nil
}

// TestTheDrivesAreServed is machine 2: it ends when machine 1 says so.
func TestTheDrivesAreServed(t *testing.T) {
	needMachine(t, "2")
	pki := wiretest.New(t)
	d := &drives{}
	d.fresh()
	n := start(t, pki, far, d, nil)
	n.fabric.SetPeers([]ident.Node{near, far})
	done := make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ca", func(w http.ResponseWriter, _ *http.Request) { w.Write(pki.PEM()) })
	mux.HandleFunc("POST /done", func(http.ResponseWriter, *http.Request) { close(done) })
	mux.HandleFunc("POST /turn", func(w http.ResponseWriter, r *http.Request) {
		var q turn
		var a state
		err := json.NewDecoder(io.LimitReader(r.Body, maxQuestion)).Decode(&q)
		if err == nil {
			a.Done, err = d.turn(q)
		}
		if err != nil {
			a.Error = err.Error()
		}
		a.InUse, a.Shards = n.receive.InUse()+n.offering.InUse()+n.put.InUse(), d.now.Load().Shards()
		json.NewEncoder(w).Encode(a)
	})
	srv := &http.Server{Addr: address(far, controlPort), Handler: mux, ReadHeaderTimeout: askLimit}
	ended := make(chan error, 1)
	go func() { ended <- srv.ListenAndServe() }()
	select {
	case <-done:
	case err := <-ended:
		t.Fatal(err)
	case <-time.After(servesFor):
		t.Errorf("machine 1 was not done after %v", servesFor)
	}
	must.Succeed(t, srv.Shutdown(testwait.Context(t, askLimit)))
	for _, r := range n.fabric.Rails() {
		t.Logf("%+v", r)
	}
}

// remote is machine 2 as machine 1 sees it.
type remote struct{ http *http.Client }

func newRemote() *remote {
	return &remote{&http.Client{Timeout: askLimit, Transport: &http.Transport{DisableKeepAlives: true}}}
}

func (r *remote) url(path string) string { return "http://" + address(far, controlPort) + path }

// authority fetches the far side's authority; the machine may still be starting.
func (r *remote) authority(t *testing.T) *wiretest.PKI {
	t.Helper()
	var pem []byte
	testwait.Until(t, "machine 2 answers", func() bool {
		resp, err := r.http.Get(r.url("/ca"))
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		pem, err = io.ReadAll(io.LimitReader(resp.Body, maxQuestion))
		return err == nil && resp.StatusCode == http.StatusOK
	})
	return wiretest.Load(t, pem)
}

func (r *remote) ask(t *testing.T, q turn) state {
	t.Helper()
	b, err := json.Marshal(q)
	must.Succeed(t, err)
	resp, err := r.http.Post(r.url("/turn"), "application/json", bytes.NewReader(b))
	must.Succeed(t, err)
	defer resp.Body.Close()
	var a state
	must.Succeed(t, json.NewDecoder(io.LimitReader(resp.Body, maxQuestion)).Decode(&a))
	if a.Error != "" {
		t.Fatalf("machine 2: %+v: %s", q, a.Error)
	}
	return a
}

// done lets machine 2 end.
func (r *remote) done(t *testing.T) {
	resp, err := r.http.Post(r.url("/done"), "", nil)
	if err != nil {
		t.Error(err)
		return
	}
	resp.Body.Close()
}
