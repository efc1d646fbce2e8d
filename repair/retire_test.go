package repair

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/blob/read"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard/shardtest"
)

var profile21 = erasure.Profile{K: 2, M: 1}

// retireRig is a moveRig whose nodes re-encode, and keep no garbage.
type retireRig struct {
	*moveRig
	fillPercent atomic.Int32
}

func inRetireRig(t *testing.T, o rigOptions, f func(r *retireRig)) {
	t.Helper()
	inMoveRig(t, o, func(m *moveRig) {
		r := &retireRig{moveRig: m}
		r.config.GarbageGrace, r.config.ReencodeBytes = 0, 8<<20
		r.change = func(d *Deps) {
			d.Reencode, d.FillPercent = r.e.Reencode, func() int { return int(r.fillPercent.Load()) }
		}
		for node := range ident.Node(rigNodes) {
			r.restart(node + 1)
		}
		f(r)
	})
}

// setProfile gives the profile one PG, on the last drives.
func (r *retireRig) setProfile(p erasure.Profile) {
	id := ident.PG(len(r.View().PGs))
	pg := cluster.PG{ID: id, Set: id, Profile: p}
	for i := range p.N() {
		pg.Drives = append(pg.Drives, ident.Drive(rigNodes-i))
	}
	r.exec(cluster.Command{Op: cluster.OpAddPGs, PGs: []cluster.PG{pg}})
	r.exec(cluster.Command{Op: cluster.OpSetProfile, Profile: p})
}

// convert sets a profile and retires the last one.
func (r *retireRig) convert(to erasure.Profile) {
	from := r.View().Profile
	r.setProfile(to)
	r.exec(cluster.Command{Op: cluster.OpRetireProfile, Profile: from})
	r.raise()
}

// retired waits for the end, and expects all objects whole under the default profile.
func (r *retireRig) retired() {
	r.t.Helper()
	r.within(10*time.Minute, "the retirement ends", func() bool { return len(r.View().Retirements) == 0 })
	for key, body := range r.bodies {
		if p := profileOf(r.blob(key)); p != r.View().Profile {
			r.t.Fatalf("%s still has profile %s", key, p)
		}
		r.whole(key)
		r.expect(key, body)
	}
}

func (r *retireRig) noOtherShards() {
	r.t.Helper()
	r.within(time.Minute, "no other shard is left", func() bool {
		return r.nodes.Shards() == len(r.bodies)*r.View().Profile.N() && r.garbage() == 0
	})
}

// waits expects that the retirement stays unfinished with this many old blobs, and says why.
func (r *retireRig) waits(old int, why string) {
	r.t.Helper()
	pass(time.Minute)
	// A round that reads only empty pages gives no reason.
	r.within(2*maxRetireDelay, fmt.Sprintf("the retirement waits for %q", why), func() bool {
		return strings.Contains(strings.Join(r.progress().Reencoding.Waiting, "; "), why)
	})
	left := 0
	for key := range r.bodies {
		if profileOf(r.blob(key)) != r.View().Profile {
			left++
		}
	}
	if len(r.View().Retirements) == 0 || left != old {
		r.t.Fatalf("retirements %v with %d old blobs, expected one with %d", r.View().Retirements, left, old)
	}
}

func TestReencodingChangesOnlyTheBlob(t *testing.T) {
	inRetireRig(t, rigOptions{groups: 2}, func(r *retireRig) {
		for i, size := range []int{1, 4097, 64 << 10, 128<<10 + 1, 700_001, 8<<20 + 4095} {
			r.fill(fmt.Sprint(1+i%2, "-", size, "-"), 1, size)
		}
		versions := func() map[string]*metadata.Version {
			all := map[string]*metadata.Version{}
			for key := range r.bodies {
				all[key] = r.version(key)
				all[key].Parts[0].Blob = nil
			}
			return all
		}
		before := versions()
		for _, p := range []erasure.Profile{{K: 5, M: 2}, {K: 1}, {K: 1, M: 2}, profile22} {
			r.convert(p)
			r.retired()
			r.noOtherShards()
		}
		if !reflect.DeepEqual(before, versions()) {
			t.Error("the versions have changed")
		}
	})
}

func TestReencodingHoldsAndGoesOn(t *testing.T) {
	setting := func(name, value string) func(*retireRig, bool) {
		return func(r *retireRig, on bool) { r.set(name, map[bool]string{true: value}[on]) }
	}
	fill := func(limit int32) func(*retireRig, bool) {
		return func(r *retireRig, on bool) { r.fillPercent.Store(map[bool]int32{true: limit, false: limit - 1}[on]) }
	}
	for why, c := range map[string]struct {
		to    erasure.Profile
		cause func(r *retireRig, on bool)
	}{
		"paused":              {profile21, setting(cluster.SettingRebalance, cluster.RebalancePaused)},
		"recovery":            {profile21, setting(cluster.SettingRecovery, "open")},
		"90% full":            {erasure.Profile{K: 1, M: 2}, fill(90)},
		"95% full":            {profile21, fill(95)},
		"all 3 drives":        {profile21, func(r *retireRig, on bool) { r.setDown(7, on) }},
		"expected at least 4": {erasure.Profile{K: 1, M: 3}, func(r *retireRig, on bool) { r.nodes.Node(7).SetDown(on) }},
	} {
		t.Run(why, func(t *testing.T) {
			inRetireRig(t, rigOptions{}, func(r *retireRig) {
				r.fill("key", 5, 20<<10)
				r.setProfile(c.to)
				r.exec(cluster.Command{Op: cluster.OpRetireProfile, Profile: profile22})
				c.cause(r, true)
				r.waits(5, "")
				r.raise()
				r.waits(5, why)
				c.cause(r, false)
				r.retired()
			})
		})
	}
}

func TestARebuildGoesBeforeReencoding(t *testing.T) {
	inRetireRig(t, rigOptions{rate: 2 << 10}, func(r *retireRig) {
		r.fill("key", 16, 20<<10)
		r.setDown(2, true)
		r.markOut(2)
		r.begin(r.slotsOn(2, 5, cluster.MoveRebuild))
		pass(2 * statusLife)
		r.convert(profile21)
		r.waits(16, "rebuild")
		r.retired()
	})
}

//test:race-soak
func TestARebuildThatKeepsFailingDoesNotHoldReencoding(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.fill("key", 4, 20<<10)
		r.setDown(2, true)
		r.markOut(2)
		r.nodes.Node(5).SetFault(shardtest.Hang(shardtest.OpStat))
		r.begin(r.slotsOn(2, 5, cluster.MoveRebuild))
		pass(10 * time.Minute)
		for range 200 {
			pass(time.Second)
			if r.moving() == 0 || r.workers[1].Load().mover.rebuilding() {
				t.Fatalf("with %d moves left, a retry counts as a rebuild", r.moving())
			}
		}
		r.convert(erasure.Profile{K: 1, M: 1})
		r.retired()
	})
}

//test:race-soak
func TestReencodingKeepsToTheMoveRate(t *testing.T) {
	const rate, size, count = 1 << 10, 10 << 10, 200
	inRetireRig(t, rigOptions{rate: rate}, func(r *retireRig) {
		r.pages.useFull()
		r.fill("key", count, size)
		r.convert(profile21)
		pass(100 * time.Second)
		allowed := int64(rigNodes * 100 * rate)
		if p := r.progress().Reencoding; p.DoneBytes < allowed/2 || p.DoneBytes > allowed+int64(rigNodes*r.config.Concurrency*size) {
			t.Errorf("%+v, expected about %d bytes", p, allowed)
		}
		r.restart(1)
		r.retired()
		r.noOtherShards()
	})
}

func TestAStalledPutNeverCommitsIntoAClosedPG(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		inRetireRig(t, rigOptions{}, func(r *retireRig) {
			var once atomic.Bool
			r.router.OnCommand(func(c *metadata.Command) error {
				if c.Op == metadata.OpPut && once.CompareAndSwap(false, true) {
					r.setProfile(profile21)
					r.exec(cluster.Command{Op: cluster.OpRetireProfile, Profile: profile22})
					pass(5 * time.Second)
					if fenced { // the group looks empty all this time
						r.onExec.Store(new(func(*cluster.Command) error { return context.DeadlineExceeded }))
						r.raise()
					}
				}
				return nil
			})
			body, err := r.tryPut("late", 20<<10)
			if (fenced && !oerr.Is(err, oerr.Unavailable)) || (!fenced && err != nil) {
				t.Fatalf("with a fence %t, the PUT ended with %v", fenced, err)
			}
			if !fenced {
				r.bodies["late"] = body
			}
			r.onExec.Store(nil)
			r.raise()
			r.retired()
			r.noOtherShards()
		})
	}
}

func TestAReaderKeepsItsPGButAFailedDriveDoesNot(t *testing.T) {
	for _, down := range []bool{false, true} {
		inRetireRig(t, rigOptions{}, func(r *retireRig) {
			r.fill("key", 3, 20<<10)
			o, err := r.e.OpenParts(context.Background(), testBucket, "key0", true, metadata.PartSelection{})
			if err != nil {
				t.Fatal(err)
			}
			r.setDown(2, down)
			r.convert(profile21)
			r.waits(0, "while clients read them")
			var got bytes.Buffer
			if err := o.WriteRange(context.Background(), read.Client{Writer: &got}, 0, o.Size); err != nil || !bytes.Equal(got.Bytes(), r.bodies["key0"]) {
				t.Errorf("the stalled read got %d bytes: %v", got.Len(), err)
			}
			o.Close()
			r.retired()
			r.setDown(2, false)
			r.within(time.Minute, "the garbage of the retired PGs ends", func() bool { return r.garbage() == 0 })
		})
	}
}

func TestAStalledCopyOutlivesTheReencodingOfItsSource(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.fill("key", 1, 300<<10)
		stall := func(*metadata.Version) error {
			r.convert(profile21)
			r.waits(0, "while clients read them")
			return nil
		}
		if _, err := r.e.Copy(context.Background(), &object.CopyRequest{SrcBucket: testBucket, SrcKey: "key0",
			DstBucket: testBucket, DstKey: "copy", SrcCondition: stall}); err != nil {
			t.Fatal(err)
		}
		r.bodies["copy"] = r.bodies["key0"]
		r.retired()
		r.noOtherShards()
	})
}

func TestAnUnreadableBlobBlocksTheRetirementButNotThePass(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.fill("key", 20, 20<<10)
		for key, dropped := range map[string]int{"key0": 3, "key1": 2} {
			for i := range dropped {
				r.mem(r.blob(key), i).Drop(r.ref(r.blob(key), i))
			}
		}
		r.convert(profile21)
		r.waits(1, "")
		if p := r.progress().Reencoding; p.Unreadable != 1 || r.count().Lost == 0 {
			t.Errorf("%+v with %d lost shards, expected one listed blob", p, r.count().Lost)
		}
		r.delete("key0")
		delete(r.bodies, "key0")
		r.retired()
	})
}

func TestAShardWithGoodChecksumsAndWrongBytesIsNotReencoded(t *testing.T) {
	for _, size := range []int{20 << 10, 5 << 20} {
		inRetireRig(t, rigOptions{}, func(r *retireRig) {
			r.fill("key", 1, size)
			b := r.blob("key0")
			for i := range 2 { // a read may skip one of the data shards
				data, _ := r.mem(b, i).Data(r.ref(b, i))
				data = bytes.Clone(data)
				data[7] ^= 1
				r.mem(b, i).Drop(r.ref(b, i))
				r.write(b, i, data)
			}
			r.convert(profile21)
			r.retired()
			if sealed := r.nodes.Node(7).Calls(shardtest.OpCommit); sealed != 1 {
				t.Errorf("drive 7 sealed %d shards, expected only the right one", sealed)
			}
		})
	}
}

func TestANewShardThatDoesNotReadBackIsNotCommitted(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.fill("key", 1, 20<<10)
		parity := r.nodes.Node(5)
		parity.SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpStat {
				parity.Corrupt(c.Ref, 0)
			}
			return nil
		})
		r.convert(profile21)
		r.waits(1, "drive 5")
		parity.SetFault(nil)
		r.retired()
		r.noOtherShards()
	})
}

func TestAnOverwriteWinsOverAReplacement(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.fill("key", 1, 20<<10)
		overwritten := make(chan []byte, 1)
		r.router.OnCommand(func(c *metadata.Command) error {
			if c.Op == metadata.OpReplaceBlob {
				overwritten <- r.put("key0", 30<<10)
			}
			return nil
		})
		r.convert(profile21)
		r.bodies["key0"] = <-overwritten
		r.retired()
		r.noOtherShards()
	})
}

func FuzzReencodeRequest(f *testing.F) {
	f.Add(encodeReencodeRequest([]metadata.BlobRef{{Key: "key", Bucket: ident.ID{1}, Version: ident.ID{2},
		Blob: metadata.Blob{ID: ident.ID{3}, K: 2, M: 1, CellSize: 64 << 10, Size: 9000, Digests: make([]uint64, 3)}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		blobs, err := decodeReencodeRequest(data)
		if err != nil {
			return
		}
		if again, err := decodeReencodeRequest(encodeReencodeRequest(blobs)); err != nil || !reflect.DeepEqual(again, blobs) {
			t.Errorf("%+v became %+v: %v", blobs, again, err)
		}
	})
}
