package host_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/test/must"
	"objstore/internal/test/testrand"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

// Rehearse makes the simulated nodes prefetch with the real state machine.
func (l *objects) Rehearse(g ident.Group, index uint64, data []byte) []func(host.ReadWriter) {
	return metadata.NewMachine().Rehearse(g, index, data)
}

func memoryRig(t *testing.T) *host.ApplyRig {
	rig := openRig(t, host.Config{Dir: "/drive", FS: vfs.NewMem()})
	t.Cleanup(rig.Close)
	return rig
}

func TestRehearsalsLeaveTheApplierNothingToRead(t *testing.T) {
	rig := memoryRig(t)
	l := newBucketLoad(t, rig, 5*loadBatch)
	check := func(name string, commands [][]byte) {
		rig.SetSpareCores(-1)
		without := rig.PebbleReads(commands)
		rig.AlwaysPrefetch(3)
		if with := rig.PebbleReads(commands); with != 0 || without < loadBatch {
			t.Errorf("%s: the applier makes %d reads, and %d without the prefetch", name, with, without)
		}
		l.apply(commands...)
	}
	check("PUT", l.newKeys())
	check("part", l.newParts())
	check("expiry", l.expiry())
	check("overwrite", l.overwrites())
	check("garbage", l.collection())
	l.enableVersioning()
	check("versioned PUT", l.newKeys())
	check("versioned overwrite", l.newVersions())
	check("versioned expiry", l.expiry())
}

// collidingCommand returns a command about one of a few keys, versions and blobs.
func (l *bucketLoad) collidingCommand(rng *rand.Rand, nowMS int64, seqs map[ident.ID]uint64) []byte {
	recent := max(l.puts-1-rng.IntN(12), 0)
	c := metadata.Command{Key: loadKey(recent % 5)}
	switch op := rng.IntN(20); {
	case op < 8:
		put, err := metadata.DecodeCommand(l.put(loadKey(l.puts % 5)))
		must.Succeed(l.tb, err)
		c = *put
		c.Precondition.IfNoneMatchAny = op == 0
		c.Version.Parts[0].Blob.Missing = uint32(op & 3)
	case op < 10:
		c.Op = metadata.OpDelete
	case op < 12:
		c.Op, c.Target = metadata.OpDeleteVersion, metadata.VersionID{Null: true}
	case op < 15:
		c = metadata.Command{Op: metadata.OpExpire, LifecycleID: l.lifecycle}
		for range 9 {
			n := max(recent-rng.IntN(15), 0)
			c.Expirations = append(c.Expirations, metadata.Expiration{Kind: metadata.ExpiryKind(1 + rng.IntN(2)), Key: loadKey(n % 5),
				ID: hashedID('v', n), Seq: seqs[hashedID('v', n)], Successor: seqs[hashedID('v', n+5)], Tags: metadata.TagsHash(nil)})
		}
	case op < 17:
		c = metadata.Command{Op: metadata.OpGarbageDone}
		for range 9 {
			c.Blobs = append(c.Blobs, hashedID('b', recent-rng.IntN(30)))
		}
	case op < 19:
		c.Op, c.Reports = metadata.OpReportBad, []metadata.Report{{Key: c.Key, Blob: hashedID('b', recent), Index: uint8(rng.IntN(4))}}
	default:
		c = metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetVersioning}
		c.Settings.Versioning = []uint8{metadata.VersioningEnabled, metadata.VersioningSuspended}[rng.IntN(2)]
	}
	if (c.Op == metadata.OpPut || c.Op == metadata.OpDelete) && rng.IntN(2) == 0 { // trimming these deletes ranges
		c.WriteID = metadata.WriteID{ID: hashedID('w', rng.IntN(3)), Deadline: nowMS/60_000*60 + 60}
	}
	c.Now = nowMS
	if rng.IntN(20) == 0 {
		l.requests-- // may repeat a request ID
	}
	return l.encode(c)
}

func TestCollidingCommandsHashTheSameWithPrefetch(t *testing.T) {
	rng := rand.New(rand.NewPCG(testrand.Seed(t), 1))
	plain, ahead := memoryRig(t), memoryRig(t)
	newBucketLoad(t, ahead, 0)
	l := newBucketLoad(t, plain, 0)
	l.requests += 1000
	ahead.AlwaysPrefetch(4)
	seqs := map[ident.ID]uint64{} // of the versions that were stored
	nowMS, index := int64(loadNowMS), plain.Next()
	batches := 150
	if testing.Short() {
		batches = 30
	}
	for batch := range batches {
		var commands [][]byte
		for range 1 + rng.IntN(32) {
			nowMS += rng.Int64N(10_000)
			commands = append(commands, l.collidingCommand(rng, nowMS, seqs))
		}
		if rng.IntN(10) == 0 { // the window of request IDs moves within this batch, and deletes a range
			index = (index>>17+1)<<17 - uint64(len(commands)/2)
		}
		got, want := ahead.Prepare(index, commands)(), plain.Prepare(index, commands)()
		if !reflect.DeepEqual(got, want) || ahead.Hash() != plain.Hash() {
			t.Fatalf("batch %d: the results or rows differ\nwith    %q\nwithout %q", batch, got, want)
		}
		for _, encoded := range want {
			res, err := metadata.DecodeResult(encoded)
			must.Succeed(t, err)
			seqs[res.Version] = max(seqs[res.Version], res.Seq)
		}
		index = plain.Next()
	}
}

// releasedLog is what this test needs of a log in internal/test/applylog.
type releasedLog struct {
	Name    string
	Group   ident.Group
	Entries []struct {
		Index   uint64
		Command []byte
		Count   int
		Result  []byte
		State   string
	}
}

func releasedLogs(t *testing.T) (all []releasedLog) {
	files, err := filepath.Glob("../../internal/test/applylog/testdata/*.json.gz")
	if err != nil || len(files) != format.Frozen {
		t.Fatalf("found %v, want one file for each of the %d frozen format levels: %v", files, format.Frozen, err)
	}
	for _, file := range files {
		unzipped, err := gzip.NewReader(bytes.NewReader(must.ReadFile(t, file)))
		must.Succeed(t, err)
		var logs []releasedLog
		must.Succeed(t, json.NewDecoder(unzipped).Decode(&logs))
		all = append(all, logs...)
	}
	return all
}

// replay applies the log in batches of up to that many of its entries, and compares the results and
// the rows after each batch with the release's.
func (log *releasedLog) replay(t *testing.T, batchEntries int) {
	rig := openRig(t, host.Config{Dir: "/drive", FS: vfs.NewMem()})
	defer rig.Close()
	rig.AlwaysPrefetch(3)
	for rest := log.Entries; len(rest) > 0; {
		var commands [][]byte
		n := 0
		for ; n < min(batchEntries, len(rest)) && rest[n].Index == rest[0].Index+uint64(len(commands)); n++ {
			for i := range rest[n].Count {
				commands = append(commands, bytes.ReplaceAll(rest[n].Command, []byte("987654"), fmt.Appendf(nil, "%06d", i)))
			}
		}
		results := rig.Prepare(rest[0].Index, commands)()
		for _, e := range rest[:n] {
			if got := results[int(e.Index-rest[0].Index)+e.Count-1]; !bytes.Equal(got, e.Result) {
				t.Fatalf("%s, entry %d: the result is %q, want %q", log.Name, e.Index, got, e.Result)
			}
		}
		if last := rest[n-1]; rig.Hash() != last.State {
			t.Fatalf("%s: the rows differ after entry %d", log.Name, last.Index)
		}
		rest = rest[n:]
	}
}

//test:norace
func TestReleasedLogsReplayWithPrefetch(t *testing.T) {
	if testing.Short() {
		t.Skip("replays the logs of all releases")
	}
	for _, log := range releasedLogs(t) {
		// No release proposes the entries of these two logs, and some of them now stop a replica.
		if log.Group != 0 && log.Name != "metadata/malformed" && log.Name != "metadata/invalid-commands" {
			log.replay(t, 1)
			log.replay(t, 7)
		}
	}
}

func TestARehearsalCallsNoHookAndLeavesItsEntryUnchanged(t *testing.T) {
	m := metadata.NewMachine()
	hooks, applies := 0, 0
	m.OnLogChanged = func(ident.Group, ident.ID) { hooks++ }
	for _, log := range releasedLogs(t) {
		rows := hosttest.NewRows()
		for _, e := range log.Entries[:min(len(log.Entries), 40)] {
			if log.Group == 0 || e.Count != 1 {
				break
			}
			data := bytes.Clone(e.Command)
			for _, rehearse := range m.Rehearse(log.Group, e.Index, data) {
				rehearse(rows.Clone())
			}
			if hooks != 0 || !bytes.Equal(data, e.Command) {
				t.Fatalf("%s, entry %d: %d calls of the hook; the entry is now %q", log.Name, e.Index, hooks, data)
			}
			_, _ = m.Apply(rows, log.Group, e.Index, data) // some entries are malformed
			applies += hooks
			hooks = 0
		}
	}
	if applies == 0 {
		t.Error("no entry makes Apply call the hook")
	}
}
