package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/viewtest"
)

func TestManyAskersCostOneCheckWhateverItFinds(t *testing.T) {
	for _, want := range []error{nil, errors.New("no quorum")} {
		synctest.Test(t, func(t *testing.T) {
			var p probed
			var checks atomic.Int32
			check := func(context.Context) error {
				checks.Add(1)
				<-time.After(2 * time.Second)
				return want
			}
			ask := func(n int) {
				var wg sync.WaitGroup
				for range n {
					wg.Go(func() {
						if err := p.ask(t.Context(), t.Context(), probeTimeout, check); !errors.Is(err, want) {
							t.Errorf("%v, expected %v", err, want)
						}
					})
				}
				wg.Wait()
			}
			ask(100)
			ask(100)
			if n := checks.Load(); n != 1 {
				t.Errorf("200 askers within %s cost %d checks", probeEvery, n)
			}
			<-time.After(probeEvery)
			ask(1)
			if n := checks.Load(); n != 2 {
				t.Errorf("%d checks, expected a second after %s", n, probeEvery)
			}
		})
	}
}

func TestAnAskerThatGoesAwayEndsNobodysCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p probed
		check := func(ctx context.Context) error {
			select {
			case <-time.After(2 * time.Second):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		gone, leave := context.WithCancel(t.Context())
		answers := make(chan error, 2)
		for _, ctx := range []context.Context{gone, t.Context()} {
			go func() { answers <- p.ask(ctx, t.Context(), probeTimeout, check) }()
			synctest.Wait()
		}
		leave()
		began := time.Now()
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.ask(short, t.Context(), probeTimeout, check); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("%v after %s, expected an asker to wait no longer than it wants", err, time.Since(began))
		}
		for range 2 {
			if err := <-answers; err != nil {
				t.Error(err)
			}
		}
		life, stop := context.WithCancel(t.Context())
		stop()
		<-time.After(probeEvery)
		if err := p.ask(t.Context(), life, probeTimeout, check); !errors.Is(err, context.Canceled) {
			t.Errorf("%v, expected a check to end with the node", err)
		}
	})
}

// fourNodes is a 2+2 cluster with three metadata groups, whose drives all have one state.
type fourNodes struct {
	cluster.Source
	Router
	Drives
	driveState string
	silent     []ident.Group
	staleKeys  error
	masterKey  error
}

func (f fourNodes) View() *cluster.View {
	v := viewtest.New(2, 2)
	v.Groups[0] = v.Groups[1]
	v.Groups[2] = v.Groups[1]
	v.Groups[3] = v.Groups[1]
	return v
}

func (f fourNodes) Sync(ctx context.Context) (*cluster.View, error) {
	_, err := f.GroupQuery(ctx, 0, nil)
	return f.View(), err
}

func (f fourNodes) GroupQuery(ctx context.Context, g ident.Group, _ *metadata.Query) (*metadata.Answer, error) {
	if slices.Contains(f.silent, g) {
		<-ctx.Done()
	}
	return &metadata.Answer{}, ctx.Err()
}

func (fourNodes) Open() []folder.Folder { return nil }

func (f fourNodes) drive(*cluster.Drive) *admin.DriveInfo {
	return &admin.DriveInfo{State: f.driveState}
}

func TestANodeStaysReadyWhileItServesWhatTheOthersDo(t *testing.T) {
	for name, tc := range map[string]struct {
		fourNodes
		want [3]bool // ready, reads, cluster
	}{
		"all is well":            {fourNodes{driveState: "active"}, [3]bool{true, true, true}},
		"every drive is full":    {fourNodes{driveState: "full"}, [3]bool{true, true, false}},
		"every drive has failed": {fourNodes{driveState: "failed"}, [3]bool{true, false, false}},
		"one group is silent":    {fourNodes{driveState: "active", silent: []ident.Group{3}}, [3]bool{true, false, false}},
		"most groups are silent": {fourNodes{driveState: "active", silent: []ident.Group{1, 2}}, [3]bool{}},
		"group 0 is silent":      {fourNodes{driveState: "active", silent: []ident.Group{0}}, [3]bool{true, false, false}},
		"only its key fails":     {fourNodes{driveState: "active", masterKey: errors.New("no key")}, [3]bool{false, true, true}},
		"the keys are too old":   {fourNodes{driveState: "active", silent: []ident.Group{0}, staleKeys: errors.New("old")}, [3]bool{}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := NewProbes(t.Context(), newService(Deps{Source: tc.fourNodes, Router: tc.fourNodes, Drives: tc.fourNodes,
				StaleKeys: func() error { return tc.staleKeys }, KeyReady: func() error { return tc.masterKey }}, tc.drive))
			for range 10 { // the answers must not depend on chance
				ready := c.Ready(t.Context())
				reads := c.ClusterReads(t.Context())
				all := c.Cluster(t.Context())
				if [3]bool{ready == nil, reads == nil, all == nil} != tc.want {
					t.Fatalf("%s: ready: %v; reads: %v; cluster: %v", name, ready, reads, all)
				}
				<-time.After(probeEvery)
			}
		})
	}
}
