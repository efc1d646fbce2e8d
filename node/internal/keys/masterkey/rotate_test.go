package masterkey

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cluster"
	"objstore/iam/iamtest"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/keys/kms"
	"objstore/metadata"
)

// rig is two nodes with real keyrings, and bucket keys in memory. Node 1 runs the commands.
type rig struct {
	t        *testing.T
	nodes    map[ident.Node]*testNode
	bucket   ident.ID
	onRewrap func() error
	empty    bool  // the bucket has no objects
	search   error // of the bucket

	mu   sync.Mutex
	keys []metadata.BucketKey
}

type testNode struct {
	*Service
	file     string
	handlers map[wire.Method]wire.Handler
	down     atomic.Bool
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
		n.Service = New(Deps{Keyring: kms.NewKeyring(backend, source), Source: source, Buckets: r, Caller: r,
			Leading: func() bool { return id == 1 }, Log: slog.New(slog.DiscardHandler)})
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
	if r.nodes[to].down.Load() {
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
	return r.SetWrapping(ctx, key, wrapped)
}

func (r *rig) BucketKeyUsed(context.Context, metadata.BucketKey) (bool, error) {
	return !r.empty, r.search
}

func (r *rig) SetWrapping(_ context.Context, key metadata.BucketKey, wrapped []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keys[slices.IndexFunc(r.keys, func(k metadata.BucketKey) bool { return k.ID == key.ID })].Wrapped = wrapped
	return nil
}

// tryRotate checks whether a rotation names a version that may go, and its text.
func (r *rig) tryRotate(complete bool, want string) admin.KMSRotation {
	r.t.Helper()
	result, err := r.nodes[1].RotateMasterKeys(r.t.Context())
	r.check(err)
	var text strings.Builder
	r.check(table.KMSRotation(&text, &result))
	if strings.Contains(text.String(), "may retire") != complete || !strings.Contains(text.String(), want) {
		r.t.Fatalf("want complete=%t and %q:\n%s", complete, want, &text)
	}
	return result
}

// rotate also checks that every node can still unwrap every key.
func (r *rig) rotate(complete bool, want string) admin.KMSRotation {
	r.t.Helper()
	result := r.tryRotate(complete, want)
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
		r.nodes[2].down.Store(true)
		r.rotate(false, "node n2: down")
		r.nodes[2].down.Store(false)
		r.install("ab", 1, 2)
		r.rotate(true, "Rewrapped 3 bucket keys")
		r.generate(2)()
		r.install("b", 1, 2)
		r.rotate(false, "4 with file:")
	}
}

func TestAnInterruptedRotationContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3*concurrency)
		r.install("ab", 1, 2)
		r.onRewrap = func() error { return errors.New("no quorum") }
		r.rotate(false, "key default of bucket data: no quorum")
		r.onRewrap = func() error {
			<-time.After(2 * passTime)
			return nil
		}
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
	r.check(s.check(t.Context(), "default", row))
	store()
	if err := s.check(t.Context(), "default", row); !strings.Contains(kms.Explain(err), "has no master key") {
		t.Error(err)
	}
}

// version returns the version of the line that install writes for a digit.
func version(digit string) string {
	return fmt.Sprintf("file:%.8x", sha256.Sum256([]byte(strings.Repeat(digit, 64))))
}

func (r *rig) wantRetirable(status admin.KMSStatus, digits ...string) {
	r.t.Helper()
	var got, want []string
	for _, key := range status.Keys {
		got = append(got, key.Retirable...)
	}
	for _, digit := range digits {
		want = append(want, version(digit))
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("want the retirable versions %q: %+v", want, status)
	}
}

func (r *rig) status() admin.KMSStatus {
	r.t.Helper()
	status, err := r.nodes[1].KMSStatus(r.t.Context())
	r.check(err)
	return status
}

func TestOnlyReplacedLinesMayGo(t *testing.T) {
	r := newRig(t, 1)
	fails := func(digits, want string) {
		t.Helper()
		r.install(digits, 1, 2)
		if got := r.rotate(false, want); got.Rotated() {
			t.Errorf("%s: %+v", digits, got)
		}
	}
	fails("a", "no new key was found, so nothing was rotated: append")
	fails("ba", "if "+version("b")+" is the new line")
	r.install("ab", 1, 2)
	r.wantRetirable(r.status())
	r.wantRetirable(r.rotate(true, "Archive").KMSStatus, "a")
	r.wantRetirable(r.rotate(true, "an earlier run").KMSStatus, "a")
	r.wantRetirable(r.status(), "a")
	r.nodes[2].down.Store(true)
	r.wantRetirable(r.status())
	r.nodes[2].down.Store(false)

	// The first rotation must not pass for a second one.
	fails("acb", "if "+version("c")+" is the new line")
	fails("cb", "if "+version("c")+" is the new line")
	fails("b", "no new key was found")
	r.install("dbc", 1, 2)
	r.wantRetirable(r.rotate(true, "unused version "+version("d")).KMSStatus, "b")
}

// withRemovedKey returns a rig whose bucket has a key under the removed name finance.
func withRemovedKey(t *testing.T) *rig {
	r := newRig(t, 1)
	r.check(r.nodes[1].AddMasterKey(t.Context(), "finance"))
	r.generateUnder("finance", 1)()
	r.check(r.nodes[1].RemoveMasterKey(t.Context(), "finance", true))
	r.install("ab", 1, 2)
	return r
}

func TestARemovalCanBeUndoneAfterARotation(t *testing.T) {
	r := withRemovedKey(t)
	old := r.keys[1]
	r.tryRotate(true, "removed")
	_, err := r.nodes[1].deps.Keyring.Unwrap(t.Context(), "finance", r.keys[1].Wrapped)
	wantKind(t, err, oerr.KMSRefused)
	r.install("b", 1, 2)
	r.check(r.nodes[1].AddMasterKey(t.Context(), "finance"))
	if key, err := r.nodes[2].deps.Keyring.Unwrap(t.Context(), "finance", r.keys[1].Wrapped); err != nil || key.ID() != old.ID {
		t.Error(err)
	}
}

func TestALineStaysWhileARemovedKeyNeedsIt(t *testing.T) {
	r := withRemovedKey(t)
	restored := r.keys[1]
	r.tryRotate(true, "")
	r.keys[1] = restored
	r.wantRetirable(r.status())
	r.check(r.nodes[1].AbandonBucketKey(t.Context(), "finance", "data", true))
	r.tryRotate(true, "1 given up with "+version("a"))
}

func TestALineStaysWhileAKeyThatWasGivenUpWorksAgain(t *testing.T) {
	r := withRemovedKey(t)
	r.check(r.nodes[1].AbandonBucketKey(t.Context(), "finance", "data", true))
	r.tryRotate(true, "given up")
	r.check(r.nodes[1].AddMasterKey(t.Context(), "finance"))
	status := r.status()
	r.wantRetirable(status)
	if !strings.Contains(fmt.Sprint(status.Problems), "works again") {
		t.Errorf("%+v", status)
	}
	r.rotate(true, "Rewrapped 1")
	r.wantRetirable(r.status(), "a")
}

func wantKind(t *testing.T, err error, kind oerr.Kind) {
	t.Helper()
	if err == nil || !oerr.Is(err, kind) {
		t.Fatalf("got %v, want %s", err, kind)
	}
}

func TestALostBucketKeyBlocksOnlyWhileItIsWanted(t *testing.T) {
	r, ctx := newRig(t, 1), t.Context()
	n := r.nodes[1]
	wantKind(t, n.AbandonBucketKey(ctx, "default", "data", true), oerr.Conflict) // it works
	wantKind(t, n.AbandonBucketKey(ctx, "default", "other", true), oerr.NoSuchEntity)
	r.install("b", 1)
	wantKind(t, n.RemoveMasterKey(ctx, "default", true), oerr.Conflict) // node 2 has it
	r.install("b", 2)
	wantKind(t, n.AbandonBucketKey(ctx, "default", "data", true), oerr.Conflict) // the node may be at fault
	r.check(n.RemoveMasterKey(ctx, "default", true))
	r.check(n.AddMasterKey(ctx, "default"))
	r.install("bc", 1, 2)
	const advice = "objstore admin kms abandon default --bucket data"
	r.tryRotate(false, advice)
	r.empty, r.search = true, errors.New("no quorum")
	r.tryRotate(false, advice)
	r.search = nil
	r.wantRetirable(r.tryRotate(true, "nothing uses it").KMSStatus, "b")
	r.wantRetirable(r.status(), "b")

	r.empty = false
	wantKind(t, n.AbandonBucketKey(ctx, "default", "data", false), oerr.Conflict)
	r.check(n.AbandonBucketKey(ctx, "default", "data", true))
	r.tryRotate(true, "given up")
	r.wantRetirable(r.status(), "b")
	r.install("abc", 1, 2) // it is found again
	if got := r.rotate(true, "Rewrapped 1"); got.Keys[0].Abandoned != nil {
		t.Errorf("%+v", got)
	}
}

func TestOnlyAKeyThatIsShownToBeUnusedIsRemovedWithoutForce(t *testing.T) {
	r := newRig(t, 1)
	remove := func() error { return r.nodes[1].RemoveMasterKey(t.Context(), "default", false) }
	wantKind(t, remove(), oerr.Conflict)
	r.empty, r.search = true, context.DeadlineExceeded
	wantKind(t, remove(), oerr.Conflict)
	r.search = nil
	r.check(remove())
}

func TestANodeIsUnreadyOnlyWhileAnotherCanUseTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 1)
		if r.nodes[1].Ready() == nil {
			t.Error("ready before the first check")
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		for _, n := range r.nodes {
			_, err := n.deps.Source.Sync(ctx)
			r.check(err)
			running.Go(func() { n.Run(ctx) })
		}
		want := func(after time.Duration, first, second bool) {
			t.Helper()
			<-time.After(after + viewInterval + time.Millisecond)
			if a, b := r.nodes[1].Ready(), r.nodes[2].Ready(); (a == nil) != first || (b == nil) != second {
				t.Errorf("node 1: %v; node 2: %v", a, b)
			}
		}
		want(0, true, true)
		r.install("b", 1)
		want(checkInterval, false, true)
		r.nodes[2].down.Store(true)
		want(retryInterval, true, true)
		r.nodes[2].down.Store(false)
		want(retryInterval, false, true)
		r.install("b", 2) // node 2 is not due to check yet
		want(retryInterval, true, true)
		want(checkInterval, true, true)
		r.install("a", 1)
		want(2*retryInterval, true, false)
		r.install("a", 2)
		want(retryInterval, true, true)

		// A failed request does not wait for the next check.
		r.install("b", 2)
		_, err := r.nodes[2].deps.Keyring.Unwrap(ctx, "default", r.keys[0].Wrapped)
		wantKind(t, err, oerr.KMSUnavailable)
		want(retryInterval, true, false)
	})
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
