package repair

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// restart replaces the worker with a new one that has only its cursors.
func (h *harness) restart() {
	h.stop()
	h.w = New(h.w.cfg, h.w.deps)
	h.run()
}

func (h *harness) putMany(n, size int) {
	for i := range n {
		h.put(fmt.Sprint("key", i), size)
	}
}

// slowScrub reads one small shard per second from each drive.
func slowScrub(c *Config) { c.VerifyInterval, c.VerifyRate = 24*time.Hour, 64<<10 }

func TestAScrubReachesItsEndDespiteInterruptions(t *testing.T) {
	for name, interrupt := range map[string]func(h *harness){
		"restarts": (*harness).restart,
		"leader changes": func(h *harness) {
			h.elsewhere.Store(true)
			pass(2 * idleInterval)
			h.elsewhere.Store(false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, options{config: slowScrub}, func(h *harness) {
				h.putMany(200, 4<<10) // a pass takes 200 s
				a, err := h.router.GroupQuery(context.Background(), 1, &metadata.Query{Op: metadata.QueryBlobs})
				if err != nil {
					t.Fatal(err)
				}
				last := &a.Blobs[len(a.Blobs)-1].Blob
				h.mem(last, 0).Drop(h.ref(last, 0))
				h.run()
				for range 5 {
					pass(80 * time.Second)
					interrupt(h)
				}
				if !h.has(last, 0) {
					t.Error("the last blob was never checked")
				}
				checked := h.w.Metrics.VerifiedShards.Load()
				pass(time.Minute)
				if h.w.Metrics.VerifiedShards.Load() != checked {
					t.Error("a new pass began before the interval had passed")
				}
			})
		})
	}
}

func TestTheScrubRateIsSharedOnlyWithNodesThatScrub(t *testing.T) {
	for _, others := range []int{0, 2} {
		inBubble(t, options{config: slowScrub}, func(h *harness) {
			net := h.connect()
			for i := range others {
				net.statuses.Store(ident.Node(2+i), byte(statusScrubbing))
			}
			h.source.Edit(func(v *cluster.View) {
				v.Groups = map[ident.Group]*cluster.Group{}
				for g := range ident.Group(17) {
					v.Groups[g] = &cluster.Group{ID: g}
				}
			})
			h.putMany(40, 4<<10)
			h.run()
			scrubbing := func() bool {
				reply, err := h.w.ServeStatus(context.Background(), wire.Peer{}, nil)
				return err == nil && reply[0]&statusScrubbing != 0
			}
			h.within(time.Second, "the node reports its scrub", scrubbing)
			took := h.within(time.Hour, "the pass ends", func() bool { return !scrubbing() })
			if want := time.Duration(40*(1+others)) * time.Second; took < want*9/10 || took > want*11/10 {
				t.Errorf("with %d other nodes scrubbing, the pass took %s, expected %s", others, took, want)
			}
		})
	}
}

func TestAShardThatWasCollectedDuringAScrubIsNotBad(t *testing.T) {
	inBubble(t, options{config: func(c *Config) {
		slowScrub(c)
		c.GarbageGrace = 0
	}}, func(h *harness) {
		h.put("key", 4<<10)
		h.nodes.SetFault(shardtest.Delay(5*time.Second, shardtest.OpStat))
		h.run()
		pass(time.Second)
		h.delete("key")
		h.within(3*time.Second, "the shards are collected", func() bool { return h.nodes.Shards() == 0 })
		pass(time.Minute)
		if m := &h.w.Metrics; m.BadShards.Load() != 0 || m.VerifiedShards.Load() != 4 {
			t.Errorf("%d of %d checked shards count as bad, expected none of 4", m.BadShards.Load(), m.VerifiedShards.Load())
		}
	})
}

func TestAShardThatWasCollectedDuringAnInventoryIsNotBad(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		h.source.Edit(func(v *cluster.View) { v.Groups = map[ident.Group]*cluster.Group{0: {}, 1: {ID: 1}} })
		h.router.AfterQuery(func(q *metadata.Query) {
			if q.Op == metadata.QueryBlobs {
				h.delete("key")
				h.mem(b, 0).Drop(h.ref(b, 0))
			}
		})
		sum, err := h.w.Inventory(context.Background(), h.ref(b, 0).Drive, func(Tally) {})
		if want := (Tally{Checked: 1}); err != nil || sum != want {
			t.Errorf("%+v, %v; expected %+v", sum, err, want)
		}
	})
}

func TestAnOrphanPassResumesAfterARestart(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.VerifyRate = 64 << 10 }}, func(h *harness) {
		h.putMany(listPage+20, 4<<10)
		last := &metadata.Blob{ID: ident.ID(bytes.Repeat([]byte{0xff}, 16)), K: 2, M: 2, CellSize: 64 << 10, Size: 20 << 10}
		h.write(last, 0, make([]byte, 12<<10))
		h.run()
		for _, want := range []int64{0, 1} {
			pass(firstOrphans + (listPage+10)*time.Second)
			if n := h.w.Metrics.Orphans.Load(); n != want {
				t.Fatalf("%d orphans were removed, expected %d", n, want)
			}
			h.restart()
		}
	})
}

func TestOrphanPassesRunOnAllDrivesAtOnce(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.VerifyRate = 64 << 10 }}, func(h *harness) {
		h.w.deps.Dialer = oneNode{h.nodes}
		h.putMany(30, 4<<10)
		h.source.Edit(func(v *cluster.View) {
			for _, d := range v.Drives {
				d.Node = 1
			}
		})
		h.run()
		pass(firstOrphans + 10*time.Second)
		for node := range ident.Node(4) {
			if n := h.nodes.Node(node + 1).Calls(shardtest.OpStat); n < 10 || n > 11 {
				t.Errorf("%d headers of drive %d were read in 10 s, expected one per second", n, node+1)
			}
		}
	})
}

// oneNode presents the drives of all nodes as those of one.
type oneNode struct{ nodes *shardtest.Cluster }

type allDrives struct {
	shard.Endpoint
	nodes *shardtest.Cluster
}

func (o oneNode) Endpoint(ident.Node, uint64) (shard.Endpoint, string) {
	return allDrives{nodes: o.nodes}, "local"
}

func (a allDrives) List(ctx context.Context, d ident.Drive, after ident.ID, index uint8, n int) ([]shard.Info, error) {
	return a.nodes.Node(ident.Node(d)).List(ctx, d, after, index, n)
}

func (allDrives) CountingItself(shard.Count) shard.Endpoint { return nil }

func (a allDrives) Stat(ctx context.Context, ref shard.Ref, verify bool) (shard.Info, error) {
	return a.nodes.Node(ident.Node(ref.Drive)).Stat(ctx, ref, verify)
}

func TestTheGarbageRowOfAnOrphanNamesItsDrives(t *testing.T) {
	inBubble(t, options{config: everyMinute}, func(h *harness) {
		want := h.orphaned("key").Version.Parts[0].Blob
		h.run()
		pass(2 * time.Minute)
		a, err := h.router.GroupQuery(context.Background(), 1, &metadata.Query{Op: metadata.QueryGarbage})
		if err != nil || len(a.Garbage) != 1 || a.Garbage[0].Blob.K != want.K || a.Garbage[0].Blob.PG != want.PG {
			t.Fatalf("garbage: %+v, %v; expected one row in placement group %d", a, err, want.PG)
		}
		h.within(20*time.Minute, "all shards are gone", func() bool { return h.nodes.Shards() == 0 })
	})
}

func TestCursorsSurviveARestartAndOneDamagedCopy(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()} // the first is an empty mount point
	for _, dir := range dirs[1:] {
		if err := os.WriteFile(filepath.Join(dir, cluster.IdentityFile), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	open := func() *FileCursors { return NewFileCursors(func() []string { return dirs }) }
	stopped, cancel := context.WithCancel(context.Background())
	cancel()
	save := func(after string) {
		f := open()
		f.Save("scan", Cursor{After: []byte(after)})
		f.Run(stopped)
	}
	path := filepath.Join(dirs[1], cursorFileName)
	save("old")
	stale, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	save("new\xff")
	if files, err := os.ReadDir(dirs[0]); err != nil || len(files) != 0 {
		t.Errorf("the empty mount point has %v: %v", files, err)
	}
	for _, content := range [][]byte{stale, stale[:len(stale)/2]} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := open().Load("scan").After; string(got) != "new\xff" {
			t.Errorf("loaded %q beside the copy %s", got, content)
		}
	}
}

func FuzzCursorFile(f *testing.F) {
	f.Add([]byte(`{"sequence":1,"cursors":{"scrub/1":{"after":"eA==","began":"2026-01-01T00:00:00Z"}}}`))
	f.Add([]byte(`{"sequence":1,"cursors":null}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		file, _ := decodeCursorFile(bytes.NewReader(data))
		file.Cursors["new"] = Cursor{}
		for name, c := range file.Cursors {
			if err := (&metadata.Query{Op: metadata.QueryBlobs, After: string(c.After)}).Validate(); err != nil {
				t.Errorf("cursor %q: %v", name, err)
			}
		}
	})
}

// The rows fill several pages and more than one batch.
func TestABacklogBehindAnAbsentDriveIsSweptOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("creates thousands of rows")
	}
	inBubble(t, options{}, func(h *harness) {
		const n = 5 * metadata.MaxBatch
		for range n / metadata.MaxBatch {
			cmd := &metadata.Command{Op: metadata.OpAbandon, Key: "key"}
			for range metadata.MaxBatch {
				b := metadata.Blob{ID: ident.New(), K: 2, M: 2, CellSize: 64 << 10, Size: 1, Digests: make([]uint64, 4)}
				cmd.Blobs, cmd.Abandoned = append(cmd.Blobs, b.ID), append(cmd.Abandoned, b)
			}
			if _, err := h.router.CommandByID(context.Background(), h.bucket(), cmd); err != nil {
				t.Fatal(err)
			}
		}
		h.connect().short.Store(true)
		h.source.Edit(func(v *cluster.View) { v.Drives[3].State = cluster.DriveFenced })
		pass(2 * stampLag)
		h.run()
		pass(time.Minute)
		if blobs, _ := h.w.GarbageWaiting(); blobs != n || h.nodes.Node(1).Calls(shardtest.OpDelete) != n {
			t.Errorf("%d rows wait and a working drive got %d deletes, expected %d of each", blobs, h.nodes.Node(1).Calls(shardtest.OpDelete), n)
		}
		h.source.Edit(func(v *cluster.View) { v.Drives[3].State = cluster.DriveActive })
		h.within(garbagePoll+time.Second, "all rows are gone", func() bool { return h.w.Metrics.GarbageBlobs.Load() == n })
	})
}
