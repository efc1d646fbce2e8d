package masterkey

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/iam/iamtest"
	"objstore/internal/ident"
	"objstore/internal/kms"
	"objstore/internal/wire"
	"objstore/metadata"
)

// rig is two nodes with real keyrings, and bucket keys in memory. Node 1 runs the commands.
type rig struct {
	t        *testing.T
	nodes    map[ident.Node]*testNode
	bucket   ident.ID
	onRewrap func() error

	mu   sync.Mutex
	keys []metadata.BucketKey
}

type testNode struct {
	*Service
	file     string
	handlers map[wire.Method]wire.Handler
	down     bool
}

// twoMembers puts the rig's nodes into the views of a source.
type twoMembers struct{ cluster.Source }

func (s twoMembers) View() *cluster.View {
	v := *s.Source.View()
	v.Nodes = map[ident.Node]*cluster.Node{1: {Name: "n1"}, 2: {Name: "n2"}, 3: {Removed: true}}
	return &v
}

func (s twoMembers) Sync(ctx context.Context) (*cluster.View, error) {
	_, err := s.Source.Sync(ctx)
	return s.View(), err
}

func newRig(t *testing.T, keys int) *rig {
	c := iamtest.New(t, iamtest.Options{})
	r := &rig{t: t, nodes: map[ident.Node]*testNode{}, bucket: c.AddBucket("data", cluster.RootID).ID,
		onRewrap: func() error { return nil }}
	for _, id := range []ident.Node{1, 2} {
		n := &testNode{file: filepath.Join(t.TempDir(), "key"), handlers: map[wire.Method]wire.Handler{}}
		r.nodes[id] = n
		r.install("a", id)
		backend, err := kms.Open(kms.Config{KeyFile: n.file})
		r.check(err)
		source := twoMembers{c.AddNode().Source}
		n.Service = New(Deps{Keyring: kms.NewKeyring(backend, source), Source: source, Buckets: r, Caller: r})
		n.Serve(func(m wire.Method, _ wire.Role, h wire.Handler) { n.handlers[m] = h })
	}
	for range keys {
		r.generate(1)()
	}
	return r
}

func (r *rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// install writes key files with one key for each digit.
func (r *rig) install(digits string, nodes ...ident.Node) {
	var text []byte
	for _, digit := range digits {
		text = fmt.Appendln(text, strings.Repeat(string(digit), 64))
	}
	for _, id := range nodes {
		r.check(os.WriteFile(r.nodes[id].file, text, 0o600))
	}
}

func (r *rig) generate(id ident.Node) (store func()) { return r.generateUnder("default", id) }

func (r *rig) generateUnder(name string, id ident.Node) (store func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	key, wrapped, err := r.nodes[id].deps.Keyring.Generate(ctx, name)
	r.check(err)
	return func() {
		defer cancel()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.keys = append(r.keys, metadata.BucketKey{Bucket: r.bucket, Name: name, ID: key.ID(), Wrapped: wrapped})
	}
}

func (r *rig) Call(ctx context.Context, to ident.Node, m wire.Method, request []byte) ([]byte, error) {
	if r.nodes[to].down {
		return nil, errors.New("down")
	}
	return r.nodes[to].handlers[m](ctx, wire.Peer{}, request)
}

func (r *rig) BucketKeys(context.Context) iter.Seq2[metadata.BucketKey, error] {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := slices.Clone(r.keys)
	return func(yield func(metadata.BucketKey, error) bool) {
		for _, key := range keys {
			if !yield(key, nil) {
				return
			}
		}
	}
}

func (r *rig) RewrapBucketKey(ctx context.Context, key metadata.BucketKey) error {
	wrapped, err := r.nodes[1].deps.Keyring.Rewrap(ctx, key.Name, key.Wrapped)
	if err := errors.Join(err, r.onRewrap()); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keys[slices.IndexFunc(r.keys, func(k metadata.BucketKey) bool { return k.ID == key.ID })].Wrapped = wrapped
	return nil
}

// rotate also checks that every node can still unwrap every key.
func (r *rig) rotate(complete bool, want string) admin.KMSRotation {
	r.t.Helper()
	result, err := r.nodes[1].RotateMasterKeys(r.t.Context())
	r.check(err)
	var text strings.Builder
	r.check(result.WriteTable(&text))
	if strings.Contains(text.String(), "may retire") != complete || !strings.Contains(text.String(), want) {
		r.t.Fatalf("want complete=%t and %q:\n%s", complete, want, &text)
	}
	for key, err := range r.BucketKeys(r.t.Context()) {
		r.check(err)
		for id, n := range r.nodes {
			if got, err := n.deps.Keyring.Unwrap(r.t.Context(), key.Name, key.Wrapped); err != nil || got.ID() != key.ID {
				r.t.Fatalf("node %d cannot unwrap a key: %v", id, err)
			}
		}
	}
	return result
}

func TestAVersionIsUsedOnlyOnceEveryNodeHasIt(t *testing.T) {
	for _, first := range []ident.Node{1, 2} {
		r := newRig(t, 2)
		r.install("ab", first)
		r.generate(first)()
		r.rotate(false, "give every node the same keys")
		r.nodes[2].down = true
		r.rotate(false, "node n2: down")
		r.nodes[2].down = false
		r.install("ab", 1, 2)
		r.rotate(true, "Rewrapped 3 bucket keys")
		r.generate(2)()
		r.install("b", 1, 2)
		r.rotate(true, "4 with file:")
	}
}

func TestAnInterruptedRotationContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3*concurrency)
		r.install("ab", 1, 2)
		r.onRewrap = func() error { return errors.New("no quorum") }
		r.rotate(false, "key default of bucket data: no quorum")
		r.onRewrap = func() error { <-time.After(2 * passTime); return nil }
		part := r.rotate(false, "")
		if !part.More || part.Rewrapped == 0 {
			t.Fatalf("after the time ran out: %+v", part)
		}
		r.onRewrap = func() error { return nil }
		r.rotate(true, fmt.Sprint("Rewrapped ", 3*concurrency-part.Rewrapped))
	})
}

func TestRotationWaitsForAKeyThatIsBeingStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 0)
		store := r.generate(2)
		r.install("ab", 1, 2)
		r.rotate(false, "node n2: a new bucket key is still being stored")
		time.AfterFunc(time.Second, store)
		r.rotate(true, "Rewrapped 1 bucket key")
	})
}

func TestANodeWithoutAKeyHasAProblemOnceABucketHasOne(t *testing.T) {
	r := newRig(t, 0)
	store, source := r.generate(1), r.nodes[1].deps.Source
	s, row := New(Deps{Keyring: kms.NewKeyring(nil, source), Buckets: r}), source.View().MasterKeys["default"]
	r.check(s.check(t.Context(), row))
	store()
	if err := s.check(t.Context(), row); !strings.Contains(kms.Explain(err), "has no master key") {
		t.Error(err)
	}
}

func TestARemovedKeyKeepsARotationIncomplete(t *testing.T) {
	r := newRig(t, 1)
	r.check(r.nodes[1].AddMasterKey(t.Context(), "finance"))
	r.generateUnder("finance", 1)()
	r.check(r.nodes[1].RemoveMasterKey(t.Context(), "finance", true))
	r.install("ab", 1, 2)
	got, err := r.nodes[1].RotateMasterKeys(t.Context())
	if got.Rotated() || !strings.Contains(fmt.Sprint(got.Problems), "key finance of bucket data: a removed key") {
		t.Errorf("%+v, %v", got, err)
	}
	r.check(r.nodes[1].AddMasterKey(t.Context(), "finance"))
	r.rotate(true, "Rewrapped 1 bucket key")
}

func TestARestoredBucketGetsItsOldVersionWithoutARotationBack(t *testing.T) {
	r := newRig(t, 1)
	backup := slices.Clone(r.keys)
	r.install("ab", 1, 2)
	r.rotate(true, "")
	r.install("b", 2)
	r.keys = backup
	if got, err := r.nodes[1].KMSStatus(t.Context()); !strings.Contains(fmt.Sprint(got.Problems), "on n2: wrong master key") {
		t.Errorf("%+v, %v", got, err)
	}
	r.install("ba", 1, 2)
	r.rotate(false, "move it above the current line")
	r.install("ab", 1, 2)
	r.rotate(true, "Rewrapped 1 bucket key")
}
