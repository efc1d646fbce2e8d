package replicas

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/patience"
	"objstore/internal/wire"
	"objstore/metadata/host"
	"objstore/metadata/router"
	"objstore/node/internal/retrylog"
	"objstore/node/internal/storage/folder"
)

// handlers delivers every call to one node's handlers.
type handlers map[wire.Method]wire.Handler

func (h handlers) handle(m wire.Method, _ wire.Role, f wire.Handler) { h[m] = f }
func (h handlers) Send(ident.Node, wire.Method, []byte) bool         { return false }

func (h handlers) Call(ctx context.Context, _ ident.Node, m wire.Method, req []byte) ([]byte, error) {
	return h[m](ctx, wire.Peer{Role: wire.RoleNode}, req)
}

func newHosts(t *testing.T, self ident.Node, caller wire.Caller) (*Hosts, *router.Group0) {
	var group0 *router.Group0
	h := New(Config{Self: self, Settings: config.Default(), Drives: 1, OpenFiles: 1024, Caller: caller,
		OnView: func(v *cluster.View) { group0.Publish(v) }, OnStopped: func() {}, Event: func(string) {}, Log: slog.New(slog.DiscardHandler)})
	group0 = router.NewGroup0(router.Group0Deps{Self: self, Caller: caller, Replicas: h.Of}, cluster.NewState().View())
	t.Cleanup(h.Release)
	return h, group0
}

func openDrive(t *testing.T, h *Hosts, f folder.Folder, damaged bool) *driveHost {
	t.Helper()
	must(t, h.OpenDrive(f, damaged, func(err error) { t.Error(err) }))
	t.Cleanup(func() { must(t, h.CloseDrive(f.Drive, nil)) })
	return h.drive(f.Drive)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAReplicaIDIsCreatedOnlyOnceAndOnlyOnItsIncarnation(t *testing.T) {
	h, _ := newHosts(t, 1, handlers{})
	f := folder.Folder{Dir: t.TempDir(), Identity: cluster.Identity{Drive: 3, Incarnation: 2}}
	d, id := openDrive(t, h, f, false), host.ReplicaID(3, 2)
	for _, incarnation := range []ident.Incarnation{1, 3} {
		if err := d.create(t.Context(), 5, host.ReplicaID(3, incarnation), nil); !oerr.Is(err, oerr.WrongIncarnation) {
			t.Errorf("a replica of incarnation %d in a folder of incarnation 2: %v", incarnation, err)
		}
	}
	must(t, d.create(t.Context(), 5, id, nil))
	must(t, h.CloseDrive(3, nil))
	if err := openDrive(t, h, f, true).create(t.Context(), 6, id, nil); err == nil {
		t.Error("a corrupt store accepted a new replica")
	}
	must(t, h.CloseDrive(3, nil))
	must(t, Erase(f))
	d = openDrive(t, h, f, false)
	if err := d.create(t.Context(), 5, id, nil); !oerr.Is(err, oerr.DriveFenced) {
		t.Errorf("the ID of an erased replica: %v", err)
	}
	must(t, d.create(t.Context(), 5, host.ReplicaIDAt(3, 2, 1), nil))
}

func TestANodeWithoutReplicasFollowsGroup0ThroughAPeer(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	log, first := slog.New(slog.DiscardHandler), handlers{}
	leader, source := newHosts(t, 1, first)
	openDrive(t, leader, folder.Folder{Dir: t.TempDir(), Identity: cluster.Identity{Drive: 1, Incarnation: 1}}, false)
	served := NewMirror(leader, source, nil)
	served.Serve(first.handle)
	must(t, leader.FoundConfig(ctx))
	ca, err := pki.NewCA(ident.New(), time.Now())
	must(t, err)
	create, err := cluster.Init(ca, pki.NewSealKey(), make([]byte, 32), 1, "ACCESSKEY", "secret-secret-secret")
	must(t, err)
	must(t, retrylog.Command(ctx, source, log, create))

	blind, copied := newHosts(t, 2, first)
	mirror := NewMirror(blind, copied, nil)
	served.chunkBytes = 100
	for i := range 3 {
		token := strings.Repeat(fmt.Sprint(i), 64)
		must(t, retrylog.Command(ctx, source, log, &cluster.Command{Op: cluster.OpAddToken, Token: token, Expires: time.Now().Add(time.Hour).UnixMilli()}))
		least := source.View().Index // the leader may append an entry of its own at any time
		must(t, retrylog.Until(ctx, log, "", func(ctx context.Context) error { return mirror.fetch(ctx, 1) }))
		if got := copied.View(); got.Index < least || !got.HasToken(token, time.Now()) || got.Keys["ACCESSKEY"] == nil {
			t.Fatalf("copied index %d, want at least %d with the new token", got.Index, least)
		}
	}
	if _, err := mirror.handleRows(ctx, wire.Peer{}, mirrorMessage(0, 0, nil)); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("a node that does not follow group 0 answered: %v", err)
	}
}

func FuzzDecodeRows(f *testing.F) {
	f.Add([]byte("\x01a\x02bc\x01b\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		rows, err := decodeRows(data)
		if err != nil {
			return
		}
		var again bytes.Buffer
		must(t, encodeRows(&again, rows))
		copied, err := decodeRows(again.Bytes())
		must(t, err)
		for _, r := range rows {
			if value, ok, _ := copied.Get(r.key); !ok || !bytes.Equal(value, r.value) {
				t.Errorf("row %q is %q, want %q", r.key, value, r.value)
			}
		}
	})
}
