package mover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

const (
	clientDevice  = "mlx5_1"
	clientAddress = "10.77.0.2"
	regionSize    = 1 << 20
	windowAt      = 256 << 10
	windowSize    = 64 << 10
)

func TestMain(m *testing.M) {
	os.Exit(double.Main(m, "mlx5_0@10.77.0.1/rate=400,"+clientDevice+"@"+clientAddress))
}

// rig is a server and a client's memory in one process. It lives as long as the process: a fuzz target opens it once.
type rig struct {
	fabric *dc.Fabric
	mem    *verbs.Memory
	pd     *verbs.PD
	cq     *verbs.CQ
	gid    verbs.GIDEntry
	mr     *verbs.MR
	token  string // of the window
	dir    string
}

var newRig = sync.OnceValues(func() (*rig, error) {
	r := &rig{dir: os.Getenv(double.EnvDir)}
	var err error
	if r.fabric, err = dc.Open(context.Background(), dc.Config{Ports: []dc.Port{{Device: "mlx5_0"}}, Initiators: 4, StagingBytes: 8 << 20, Timeout: 8, Retry: 1},
		func(dc.Event) {}); err != nil {
		return nil, err
	}
	lib, err := verbs.Load()
	if err != nil {
		return nil, err
	}
	direct, err := lib.Direct()
	if err != nil {
		return nil, err
	}
	dev, err := lib.Open(clientDevice)
	if err != nil {
		return nil, err
	}
	pd, err := dev.AllocPD()
	if err != nil {
		return nil, err
	}
	r.pd = pd
	cq, err := dev.CreateCQ(2, 0)
	if err != nil {
		return nil, err
	}
	if r.mem, err = verbs.NewMemory(verbs.MemoryConfig{Size: regionSize, NUMANode: -1}); err != nil {
		return nil, err
	}
	const access = verbs.AccessLocalWrite | verbs.AccessRemoteWrite | verbs.AccessRemoteRead
	if r.mr, err = pd.Register(r.mem, 0, regionSize, access); err != nil {
		return nil, err
	}
	gid, err := dev.FindGID(1, verbs.GIDFromAddr(netip.MustParseAddr(clientAddress)), verbs.GIDTypeRoCEv2)
	if err != nil {
		return nil, err
	}
	r.cq, r.gid = cq, gid
	dct, err := direct.CreateDCT(pd, verbs.DCTConfig{CQ: cq, Access: access, Key: dc.DefaultKey, MTU: verbs.MTUOf(4096),
		Path: verbs.Path{Port: 1, GIDIndex: gid.Index, Global: true}})
	if err != nil {
		return nil, err
	}
	// On a slow machine an address takes longer to resolve than a request waits.
	peer := dc.Spec{Peer: dc.Peer{GID: gid.GID, Global: true, Target: dct.Num()}, Window: dc.Window{Addr: r.mr.Addr(windowAt), Size: 1, Key: r.mr.RKey()}}
	for end := time.Now().Add(time.Minute); ; {
		peer.Began = time.Now()
		o, err := r.fabric.Lease(context.Background(), peer)
		if err == nil {
			err = o.Close()
		}
		if err == nil || time.Now().After(end) {
			break
		}
	}
	r.token = fmt.Sprintf("%016x:%08x:%08x:0000:%06x:1:%x", r.mr.Addr(windowAt), windowSize, uint32(r.mr.RKey()), dct.Num(), [16]byte(gid.GID))
	return r, nil
})

func need(t testing.TB) *rig {
	t.Helper()
	double.Need(t)
	r, err := newRig()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// transfer does what a request with this token would, both ways.
func (r *rig) transfer(t *testing.T, text string) {
	t.Helper()
	token, err := rdma.ParseToken(text)
	if err != nil {
		return
	}
	for _, d := range []rdma.Direction{rdma.Get, rdma.Put} {
		s := New(Rule{}, Deps{Fabric: r.fabric, Node: func(netip.Addr) bool { return false }})
		mover, err := s.Accept(context.Background(), &rdma.Transfer{Direction: d, Token: token, Remote: clientAddress + ":1", AccessKey: "key", Began: time.Now()})
		if err != nil {
			var no *rdma.Refusal
			if !errors.As(err, &no) {
				t.Fatalf("%q: %v is no refusal", text, err)
			}
			continue
		}
		clear(r.mem.Bytes())
		want := bytes.Repeat([]byte{0xa5}, int(min(token.Size, 2*windowSize)))
		if d == rdma.Get {
			_, err = mover.Write(want)
		} else {
			_, err = io.CopyN(io.Discard, mover, int64(len(want)))
		}
		err = errors.Join(err, mover.Close())
		r.check(t, text, token, d, err, want)
	}
}

// check expects writes inside of the token's window only, and all of them where the transfer succeeded.
func (r *rig) check(t *testing.T, text string, token rdma.Token, d rdma.Direction, err error, want []byte) {
	t.Helper()
	base := r.mr.Addr(0)
	for i, b := range r.mem.Bytes() {
		at := base + uint64(i)
		inside := at >= token.Addr && at-token.Addr < uint64(token.Size)
		if b != 0 && !inside {
			t.Fatalf("%q: a byte at %#x was written, outside of %d bytes at %#x", text, at, token.Size, token.Addr)
		}
		if d == rdma.Get && err == nil && inside && at-token.Addr < uint64(len(want)) && b != 0xa5 {
			t.Fatalf("%q: success, and the byte at %#x was not written", text, at)
		}
	}
}

//test:race-soak
func TestForgedTokensTouchNothingOutsideTheirWindow(t *testing.T) {
	r := need(t)
	earlier, err := double.Accesses(r.dir) // other tests have regions of their own
	check(t, err)
	r.transfer(t, r.token)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	const digits = "0123456789abcdefABCDEF:;g"
	for range 150 {
		token := []byte(r.token)
		for range 1 + rng.IntN(3) {
			at := rng.IntN(41) // address, size, rkey, and the target's number
			if at >= 34 {
				at = 39 + rng.IntN(6)
			}
			token[at] = digits[rng.IntN(len(digits))]
		}
		r.transfer(t, string(token))
	}
	r.onlyInside(t, len(earlier))
}

// onlyInside expects that no successful access after the earlier ones has been outside of the client's region.
func (r *rig) onlyInside(t *testing.T, earlier int) {
	t.Helper()
	all, err := double.Accesses(r.dir)
	check(t, err)
	all = all[earlier:]
	moved := 0
	for _, a := range all {
		if a.Bytes == 0 {
			continue
		}
		moved++
		if base := r.mr.Addr(0); a.Addr < base || a.Addr+a.Bytes > base+regionSize {
			t.Errorf("an access outside of the region: %+v", a)
		}
	}
	if moved == 0 {
		t.Error("nothing was moved at all")
	}
}

func FuzzTransfersStayInTheirWindow(f *testing.F) {
	r := need(f)
	f.Add(r.token)
	f.Add(r.token + ":" + r.token[:16] + ":0000000000000100")
	f.Add(r.token[:17] + "00000001" + r.token[25:])
	f.Fuzz(func(t *testing.T, text string) { need(t).transfer(t, text) })
}
