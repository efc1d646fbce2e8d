package host_test

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/test/must"
	"objstore/metadata"
	"objstore/metadata/host"
)

const (
	loadGroup   = 1
	loadBatch   = 128 // keys in one batch
	loadUploads = 64
	loadNowMS   = 1_800_000_000_000
)

// bucketLoad makes the commands of one bucket at 8+4. Keys and blob IDs are spread at random.
type bucketLoad struct {
	tb        testing.TB
	rig       *host.ApplyRig
	requests  uint64
	lifecycle ident.ID
	puts      int        // the nth PUT has the sequence number n+1
	victims   int        // the first objects, which were overwritten or have expired
	parts     int        // of all uploads
	garbage   []ident.ID // blobs that are still to be collected
}

func hashedID(kind byte, n int) ident.ID {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte{kind}, uint64(n)))
	return ident.ID(sum[:16])
}

func loadKey(n int) string { return "cache/" + hashedID('k', n).String() }

func loadBlob(id ident.ID) *metadata.Blob {
	x := &metadata.Blob{ID: id, PG: ident.PG(id[0]) | ident.PG(id[1]&15)<<8, Epoch: 1, K: 8, M: 4, CellSize: 128 << 10, Size: 1 << 20,
		WriterNode: 1, WriterStart: ident.ID{1}, WriterPut: 1}
	for i := range uint64(12) {
		x.Digests = append(x.Digests, binary.BigEndian.Uint64(id[8:])*(2*i+0x9e3779b97f4a7c15))
	}
	return x
}

func openRig(tb testing.TB, cfg host.Config) *host.ApplyRig {
	m := metadata.NewMachine()
	cfg.StateMachines = func(ident.Group) host.StateMachine { return m }
	cfg.Rehearse = m.Rehearse
	return host.NewApplyRig(tb, cfg, loadGroup)
}

// newBucketLoad creates the bucket, with its index, lifecycle rules, open uploads and objects.
func newBucketLoad(tb testing.TB, rig *host.ApplyRig, objects int) *bucketLoad {
	l := &bucketLoad{tb: tb, rig: rig}
	l.apply(l.encode(metadata.Command{Op: metadata.OpCreateSpan, Span: &metadata.Span{Bucket: ident.ID{1}, Generation: 1}}),
		l.encode(metadata.Command{Op: metadata.OpIndexBlobs, Count: 1}),
		l.encode(metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetLifecycle, Settings: metadata.BucketSettings{Lifecycle: []byte{1}}}))
	l.lifecycle = l.requestID()
	for i := range loadUploads {
		l.apply(l.encode(metadata.Command{Op: metadata.OpCreateUpload, Key: loadKey(-1 - i), Upload: &metadata.Upload{ID: hashedID('u', i)}}))
	}
	for l.puts < objects {
		l.apply(l.newKeys()...)
	}
	return l
}

// requestID returns the ID of the last command. Like real ones, these rise with time.
func (l *bucketLoad) requestID() (id ident.ID) {
	binary.BigEndian.PutUint64(id[:], l.requests)
	return id
}

func (l *bucketLoad) encode(c metadata.Command) []byte {
	l.requests++
	c.RequestID = l.requestID()
	c.Bucket = ident.ID{1}
	c.Generation, c.Epoch = 1, 1
	c.Now = max(c.Now, loadNowMS)
	return c.Append(nil)
}

func (l *bucketLoad) apply(commands ...[]byte) { l.check(l.rig.Prepare(l.rig.Next(), commands)()) }

// check ends the test if a command was refused or an expiration skipped.
func (l *bucketLoad) check(results [][]byte) {
	for _, encoded := range results {
		res, err := metadata.DecodeResult(encoded)
		must.Succeed(l.tb, err)
		if res.Code != 0 || slices.Contains(res.Live, true) {
			l.tb.Fatalf("unexpected result %+v", res)
		}
	}
}

func (l *bucketLoad) put(key string) []byte {
	x := loadBlob(hashedID('b', l.puts))
	v := &metadata.Version{ID: hashedID('v', l.puts), Size: x.Size, ETag: fmt.Sprintf("%x", x.ID[:]),
		Headers: []metadata.Pair{{Name: "Content-Type", Value: "application/octet-stream"}}, Parts: []metadata.Part{{Size: x.Size, Blob: x}}}
	l.puts++
	return l.encode(metadata.Command{Op: metadata.OpPut, Key: key, Version: v})
}

func (l *bucketLoad) enableVersioning() {
	l.apply(l.encode(metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetVersioning,
		Settings: metadata.BucketSettings{Versioning: metadata.VersioningEnabled}}))
}

// The following methods each return one batch, which concerns loadBatch keys.

func (l *bucketLoad) newKeys() (commands [][]byte) {
	for range loadBatch {
		commands = append(commands, l.put(loadKey(l.puts)))
	}
	return commands
}

func (l *bucketLoad) newParts() (commands [][]byte) {
	for range loadBatch {
		upload, x := l.parts%loadUploads, loadBlob(hashedID('p', l.parts))
		part := &metadata.Part{Number: uint16(1 + l.parts/loadUploads), Size: x.Size, ETag: fmt.Sprintf("%x", x.ID[:]), Blob: x}
		commands = append(commands, l.encode(metadata.Command{Op: metadata.OpPutPart, Key: loadKey(-1 - upload), UploadID: hashedID('u', upload), Part: part}))
		l.parts++
	}
	return commands
}

func (l *bucketLoad) newVersions() (commands [][]byte) {
	for range loadBatch {
		commands = append(commands, l.put(loadKey(l.victims)))
		l.victims++
	}
	return commands
}

// overwrites includes the entry that collects as much older garbage as the batch makes.
func (l *bucketLoad) overwrites() [][]byte {
	for i := range loadBatch {
		l.garbage = append(l.garbage, hashedID('b', l.victims+i))
	}
	return append(l.newVersions(), l.collection()...)
}

func (l *bucketLoad) collection() [][]byte {
	blobs := l.garbage[:loadBatch]
	l.garbage = l.garbage[loadBatch:]
	slices.SortFunc(blobs, ident.ID.Compare)
	return [][]byte{l.encode(metadata.Command{Op: metadata.OpGarbageDone, Blobs: blobs})}
}

func (l *bucketLoad) expiry() [][]byte {
	c := metadata.Command{Op: metadata.OpExpire, LifecycleID: l.lifecycle}
	for range loadBatch {
		c.Expirations = append(c.Expirations, metadata.Expiration{Kind: metadata.ExpireCurrent, Key: loadKey(l.victims),
			ID: hashedID('v', l.victims), Seq: uint64(l.victims + 1), Tags: metadata.TagsHash(nil)})
		l.garbage = append(l.garbage, hashedID('b', l.victims))
		l.victims++
	}
	return [][]byte{l.encode(c)}
}
