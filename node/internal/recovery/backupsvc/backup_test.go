package backupsvc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/patience"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

const rows, rowBytes = 6, 100 << 10 // in each group

// node is a Service on a real Raft host with groups 0 and 1. It stands in for the map, the network and the state machine.
type node struct {
	*Service
	cluster.Source
	view     *cluster.View
	key      *backup.Key
	handlers map[wire.Method]wire.Handler
	// intercept may replace the outcome of a call that has been executed.
	intercept func(m wire.Method, reply []byte) error
	exports   []*host.Export
}

func (n *node) View() *cluster.View                                                  { return n.view }
func (n *node) Sync(context.Context) (*cluster.View, error)                          { return n.view, nil }
func (*node) Send(ident.Node, wire.Method, []byte) bool                              { return false }
func (*node) SendRaft(ident.Node, []byte) bool                                       { return false }
func (*node) WithoutText(_, value []byte) []byte                                     { return value }
func (*node) Stamp(data []byte, _ int64) []byte                                      { return data }
func (*node) Applied(ident.Group, uint64)                                            {}
func (*node) SendSnapshot(context.Context, ident.Node, func() ([]byte, error)) error { return nil }

func (*node) Apply(rw host.ReadWriter, _ ident.Group, _ uint64, key []byte) ([]byte, error) {
	return nil, rw.Set(key, make([]byte, rowBytes))
}

func (n *node) Call(ctx context.Context, _ ident.Node, m wire.Method, req []byte) ([]byte, error) {
	reply, err := n.handlers[m](ctx, wire.Peer{}, req)
	if err == nil && n.intercept != nil {
		err = n.intercept(m, reply)
	}
	return reply, err
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newNode(t *testing.T) *node {
	id, seal := ident.New(), pki.NewSealKey()
	ca, state := must(pki.NewCA(id, time.Now())), cluster.NewState()
	must(0, state.Apply(&cluster.Command{Op: cluster.OpInit, RequestID: ident.New(), ClusterID: id, Format: cluster.FormatVersion, Expect: 1, AccessKey: "access",
		Secret: "root-secret", CACert: ca.Cert.Raw, CAKey: must(pki.Seal(seal, id, must(ca.KeyDER()))), GossipKey: make([]byte, 32)}).Err())
	n := &node{view: state.View(), handlers: map[wire.Method]wire.Handler{}}
	n.view.Formed, n.view.Groups = true, map[ident.Group]*cluster.Group{}
	n.key, _, _ = backup.GenerateKey()
	h := must(host.Open(host.Config{Dir: "/drive", FS: vfs.NewMem(), Node: 1, TickInterval: 10 * time.Millisecond, Sender: n,
		StateMachines: func(ident.Group) host.StateMachine { return n }, Fatal: func(err error) { t.Error(err) }}))
	t.Cleanup(func() { h.Close() })
	for g := range ident.Group(2) {
		n.view.Groups[g] = &cluster.Group{ID: g, Replicas: []cluster.Replica{{ID: 1, Node: 1}}}
		must(0, h.Bootstrap(t.Context(), g, 1, []host.Member{{Replica: 1, Node: 1}}))
		for i := range rows {
			must(0, persist(t.Context(), func() error {
				_, err := h.Propose(t.Context(), g, []byte{byte(i + 1)})
				return err
			}))
		}
	}
	n.Service = New(Config{Source: n, Caller: n, Credentials: &pki.Credentials{CACert: ca.Cert.Raw, SealKey: seal},
		MasterKeys: func(context.Context) ([]string, error) { return nil, nil },
		Export: func(ctx context.Context, g ident.Group, _ time.Duration) (*host.Export, error) {
			e, err := h.Export(ctx, g, patience.Limit)
			n.exports = append(n.exports, e)
			return e, err
		}})
	n.Serve(func(m wire.Method, _ wire.Role, h wire.Handler) { n.handlers[m] = h })
	return n
}

// backup takes a backup and verifies what was written. Every snapshot must be released afterwards.
func (n *node) backup(t *testing.T, rateBytes int64) (*backup.Summary, error) {
	t.Helper()
	var file bytes.Buffer
	writeErr := n.WriteBackup(t.Context(), admin.BackupRequest{PublicKey: n.key.Public().String(), RateBytes: rateBytes}, &file)
	summary, err := backup.Verify(&file, backup.VerifyOptions{Key: n.key})
	if (err == nil) != (writeErr == nil) {
		t.Fatalf("writing gave %v, but reading %v", writeErr, err)
	}
	for _, e := range n.exports {
		if e != nil && !e.Ended() {
			t.Error("a snapshot is still open")
		}
	}
	return summary, err
}

func TestABackupIsPacedAndSurvivesLostReplies(t *testing.T) {
	n := newNode(t)
	chunks := 0
	n.intercept = func(m wire.Method, reply []byte) error {
		chunks++
		if m == wire.MethodExportRead && len(reply) > 0 && chunks%4 == 2 {
			return oerr.Errorf("test", oerr.Unavailable, "the connection broke")
		}
		return nil
	}
	s, err := n.backup(t, 0)
	if err != nil || s.Snapshots[0].Group != 1 || s.Snapshots[0].Rows != rows || s.Snapshots[1].Rows != rows || s.Snapshots[1].Index < rows {
		t.Fatalf("%+v, %v", s, err)
	}
	n.intercept = nil
	began := time.Now()
	if _, err := n.backup(t, 4*2*rows*rowBytes); err != nil || time.Since(began) < time.Second/4 {
		t.Errorf("a backup of a quarter second took %s: %v", time.Since(began), err)
	}
}

func TestAFailedBackupIsNeverSignedAndSaysWhy(t *testing.T) {
	n := newNode(t)
	for want, intercept := range map[string]func(wire.Method, []byte) error{
		"metadata group 1: the export was stopped": func(wire.Method, []byte) error {
			n.exports[len(n.exports)-1].Close()
			return nil
		},
		"changed during the backup": func(wire.Method, []byte) error {
			n.view = new(*n.view)
			n.view.Format++
			return nil
		},
		"returned corrupt data": func(m wire.Method, _ []byte) error {
			if m == wire.MethodExportRead {
				return oerr.Errorf("test", oerr.Corrupt, "read a secret row")
			}
			return nil
		},
	} {
		view := n.view
		n.intercept = intercept
		if _, err := n.backup(t, 0); !errors.Is(err, backup.ErrTruncated) || !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("got %v, want %q", err, want)
		}
		n.view = view
	}
}

func TestAbandonedExportsAreLimitedAndExpire(t *testing.T) {
	n := newNode(t)
	for range maxExports {
		must(n.call(t.Context(), 1, wire.MethodExportOpen, openRequest{1}))
	}
	if _, _, err := n.open(t.Context(), 1); !oerr.Is(err, oerr.Busy) || !n.exports[maxExports].Ended() {
		t.Fatalf("one export too many: %v", err)
	}
	for _, e := range n.Service.exports.mu.byID { // as after exportIdle
		e.rows.Close()
		e.used = e.used.Add(-2 * exportIdle)
	}
	if _, err := n.backup(t, 0); err != nil || len(n.Service.exports.mu.byID) != 0 {
		t.Errorf("after they expired: %v, with %d left", err, len(n.Service.exports.mu.byID))
	}
}
