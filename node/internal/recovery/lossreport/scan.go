package lossreport

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/control"
	"objstore/shard"
)

const maxClockSkew = 15 * time.Minute // between nodes

// scan is one comparison of the metadata with the drives.
type scan struct {
	*Service
	recovery  *cluster.Recovery
	merge     *merge
	observer  admin.RecoveryObserver
	unusable  map[ident.ID][]string // master keys, by bucket
	reconcile bool                  // it may change records and the map
	pool      *shard.Pool

	mu struct {
		sync.Mutex
		summary   admin.RecoverySummary
		misplaced map[cluster.SlotMove]bool // at most one for each slot and drive
		missing   map[ident.PG]*missingPG
		relinkErr error // the last one
	}
}

func (x *scan) run(ctx context.Context) error {
	for checked := 0; ; {
		window, err := x.merge.next(ctx)
		if err != nil || len(window) == 0 {
			return err
		}
		findings := make([]*admin.RecoveryFinding, len(window))
		var judges errgroup.Group
		judges.SetLimit(maxCalls)
		for first, generations := range lineages(window) {
			judges.Go(func() error {
				if x.relink(ctx, generations) {
					for i, b := range generations {
						findings[first+i] = x.judge(ctx, b)
					}
				}
				return ctx.Err()
			})
		}
		if err := judges.Wait(); err != nil {
			return err
		}
		for _, f := range findings {
			if f == nil {
				continue
			}
			if err := x.report(f); err != nil {
				return err
			}
		}
		// Blob IDs are random, so the position in their order is the progress.
		checked += len(window)
		x.observer.Progress(admin.RecoveryProgress{Checked: int64(checked), Fraction: float64(binary.BigEndian.Uint32(window[len(window)-1].id[:])) / (1 << 32)})
	}
}

func (x *scan) report(f *admin.RecoveryFinding) error {
	switch s := &x.mu.summary; f.Kind {
	case admin.FindingUnreadable:
		x.add(&s.Unreadable, 1)
	case admin.FindingUnrecorded:
		x.add(&s.Unrecorded, 1)
		x.add(&s.UnrecordedBytes, f.Size)
	case admin.FindingOpenUpload:
		x.add(&s.OpenUploadParts, 1)
	default:
		x.add(&s.Unknown, 1)
	}
	return x.observer.Finding(*f)
}

// add raises a counter of the summary.
func (x *scan) add(counter *int64, n int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	*counter += n
}

// judge returns the finding about a blob. If the blob is not a loss, it counts it and returns nil.
func (x *scan) judge(ctx context.Context, b *blob) *admin.RecoveryFinding {
	switch {
	case b.record != nil:
		return x.judgeRecord(ctx, b)
	case !b.garbage:
		return x.judgeShards(ctx, b)
	case len(b.shards) > 0:
		x.add(&x.mu.summary.Garbage, 1)
	}
	return nil
}

func bucketName(v *cluster.View, id ident.ID) string {
	if b := v.ByID[id]; b != nil {
		return b.Name
	}
	return id.String()
}

// judgeRecord counts the shards of a blob that has a record, wherever they are.
func (x *scan) judgeRecord(ctx context.Context, b *blob) *admin.RecoveryFinding {
	v, r := x.source.View(), b.record
	f := &admin.RecoveryFinding{Kind: admin.FindingUnreadable, Key: r.Key, Part: int(r.Part), Size: r.Blob.Size, Needed: int(r.Blob.K)}
	found, retired := b.found(), isRetired(v, r.Blob.PG)
	missing := int(r.Blob.PG) >= len(v.PGs) || (retired && bits.OnesCount32(found) >= f.Needed)
	fits := missing || retired || len(v.PGs[r.Blob.PG].Drives) == len(r.Blob.Digests)
	if missing {
		x.noteMissingPG(b)
	} else if fits {
		pg := &v.PGs[r.Blob.PG]
		for slot := range uint8(len(pg.Drives)) {
			if found&(1<<slot) != 0 {
				x.locate(ctx, b, pg, slot)
			} else if bits.OnesCount32(found) < f.Needed && x.onAny(ctx, b, slot, pg.Holders(slot)) { // written since the drive was listed
				found |= 1 << slot
			}
		}
	}
	switch f.Shards = bits.OnesCount32(found); {
	case !fits:
		f.Detail = fmt.Sprintf("its placement group %d has another profile in the map", r.Blob.PG)
	case f.Shards >= f.Needed && r.UploadID.IsZero():
		if x.lacksKey(ctx, r) {
			x.add(&x.mu.summary.WithoutKey, 1)
		} else {
			x.add(&x.mu.summary.Readable, 1)
		}
		return nil
	case f.Shards >= f.Needed && (x.lostNothing(b.group, r.Bucket) || x.running(v, r.Blob.WriterNode, r.Blob.WriterStart)):
		x.add(&x.mu.summary.OpenUploadParts, 1)
		return nil
	case f.Shards >= f.Needed:
		f.Kind, f.Detail = admin.FindingOpenUpload, "its completion may be lost"
	case slices.ContainsFunc(x.merge.failed(), func(l *list) bool { return l.drive != nil }):
		f.Kind, f.Detail = admin.FindingUnknown, "a drive that was not checked may have more shards"
	}
	if !r.UploadID.IsZero() && f.Detail == "" {
		f.Detail = "a part of an open upload"
	}
	f.Bucket = bucketName(v, r.Bucket)
	f.Blob = b.id.String()
	f.VersionInfo = x.version(ctx, r)
	return f
}

// version names the version of a record. The finding stands without it if the lookup fails.
func (x *scan) version(ctx context.Context, r *metadata.BlobRef) admin.VersionInfo {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a, err := x.router.QueryByID(ctx, r.Bucket, &metadata.Query{Op: metadata.QueryBlobVersions, Key: r.Key, Blobs: []ident.ID{r.Blob.ID}})
	if err != nil || len(a.Versions) != 1 { // a part of an open upload has none
		return admin.VersionInfo{}
	}
	return control.DescribeVersion(&a.Versions[0])
}

// lacksKey reports whether a record may belong to a version whose master key cannot be used.
func (x *scan) lacksKey(ctx context.Context, r *metadata.BlobRef) bool {
	names := x.unusable[r.Bucket]
	if len(names) == 0 {
		return false
	}
	var name string
	err := try(ctx, func(ctx context.Context) error {
		a, err := x.router.QueryByID(ctx, r.Bucket, &metadata.Query{Op: metadata.QueryBlobVersions, Key: r.Key, Blobs: []ident.ID{r.Blob.ID}})
		if err != nil || len(a.Versions) != 1 {
			return err
		}
		a, err = x.router.QueryByID(ctx, r.Bucket, &metadata.Query{Op: metadata.QueryGetVersion, Key: r.Key,
			Target: a.Versions[0].VersionID(), Select: metadata.PartSelection{By: metadata.SelectNone}})
		if err == nil {
			name = a.Version.Encryption.KeyName
		}
		return err
	})
	return err != nil || slices.Contains(names, name)
}

// found returns a bit for each complete shard. With a record, only its digests count.
func (b *blob) found() (shards uint32) {
	for _, e := range b.shards {
		if e.sealed && (b.record == nil || e.matches(&b.record.Blob)) {
			shards |= 1 << e.index
		}
	}
	return shards
}

// matches reports whether the entry is a complete shard of the committed blob.
func (e *entry) matches(b *metadata.Blob) bool {
	return e.sealed && int(e.index) < len(b.Digests) && e.digest == b.Digests[e.index]
}

// locate notes the drive of a shard that the map does not lead to.
func (x *scan) locate(ctx context.Context, b *blob, pg *cluster.PG, slot uint8) {
	expected := pg.Holders(slot)
	// The mover does not come back for a group that is done, or for a record that was relinked behind it.
	if m := pg.Move(slot); m != nil && (slices.Contains(m.Done, b.group) || b.record.Blob.Epoch >= m.Epoch) {
		expected = pg.Drives[slot : slot+1]
	}
	move := cluster.SlotMove{PG: pg.ID, Slot: slot}
	for _, e := range b.shards {
		if e.index != slot || !e.matches(&b.record.Blob) {
			continue
		}
		if move.From = e.from.drive.ID; slices.Contains(expected, move.From) {
			return
		}
	}
	x.mu.Lock()
	known := x.mu.misplaced[move]
	x.mu.Unlock()
	if known || x.onAny(ctx, b, slot, expected) { // the mover may have copied it since the drives were listed
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.misplaced[move] = true
}

// onAny asks drives whether they have a shard of a blob with a record now.
func (x *scan) onAny(ctx context.Context, b *blob, slot uint8, drives []ident.Drive) bool {
	return slices.ContainsFunc(drives, func(id ident.Drive) bool {
		info := x.stat(ctx, x.merge.drives[id], b.id, slot)
		return info.State == shard.StateOK && info.Digest == b.record.Blob.Digests[slot]
	})
}

// ask makes a call about one shard, and reports whether it succeeded. A drive that does not answer
// counts as not checked, and is not asked again.
func (x *scan) ask(ctx context.Context, e entry, call func(context.Context, shard.Endpoint, shard.Ref) error) bool {
	l := e.from
	if l == nil || l.failure() != nil {
		return false
	}
	err := try(ctx, func(ctx context.Context) error {
		endpoint, _ := x.dialer.Endpoint(l.drive.Node, 0)
		return call(ctx, endpoint, shard.Ref{Drive: l.drive.ID, Incarnation: l.drive.Incarnation,
			Epoch: x.source.View().Epoch, Blob: e.blob, Index: e.index})
	})
	if err != nil && !oerr.IsCorrupt(err) && !oerr.Is(err, oerr.ShardMissing) {
		l.fail(err)
	}
	return err == nil
}

// stat reads a shard's header.
func (x *scan) stat(ctx context.Context, l *list, blob ident.ID, index uint8) (info shard.Info) {
	x.ask(ctx, entry{blob: blob, from: l, index: index}, func(ctx context.Context, ep shard.Endpoint, ref shard.Ref) (err error) {
		info, err = ep.Stat(ctx, ref, false)
		return err
	})
	return info
}

// header returns the first header of a blob's shards that can be read. Without one, Key is empty.
func (x *scan) header(ctx context.Context, b *blob) shard.Info {
	for _, e := range b.shards {
		if header := x.stat(ctx, e.from, b.id, e.index); header.Key != "" {
			return header
		}
	}
	return shard.Info{}
}

// judgeShards decides whether shards without any row are a write that the metadata has lost.
func (x *scan) judgeShards(ctx context.Context, b *blob) *admin.RecoveryFinding {
	header, found := x.header(ctx, b), b.found()
	f := &admin.RecoveryFinding{Kind: admin.FindingUnknown, Blob: b.id.String(), Shards: bits.OnesCount32(found)}
	if header.Key == "" && found > 0 {
		f.Detail = "no header of its shards could be read"
		return f
	}
	v := x.source.View()
	group, known := groupOf(v, &header)
	if header.Key != "" && x.writtenSince(v, &header) {
		return nil // in progress, or committed after its group was listed
	}
	f.Bucket = bucketName(v, header.Bucket)
	f.Key = header.Key
	f.Part = int(header.Part)
	f.Size = int64(header.BodyLen)
	f.Needed = int(header.K)
	switch {
	case header.Key == "" || x.lostNothing(group, header.Bucket):
		x.add(&x.mu.summary.Garbage, 1) // a write that failed
		return nil
	case known && x.merge.groups[group].failure() != nil:
		f.Detail = fmt.Sprintf("metadata group %d was not checked", group)
	case known:
		f.Kind, f.Current = admin.FindingUnrecorded, x.current(ctx, &header)
	default:
		f.Kind = admin.FindingUnrecorded
		f.Current = admin.CurrentNone
		f.Detail = "the cluster does not have its bucket"
	}
	return f
}

// groupOf returns the group that would have a shard's record. If the bucket is not known, it returns group 0, which would have that.
func groupOf(v *cluster.View, header *shard.Info) (g ident.Group, known bool) {
	if b := v.ByID[header.Bucket]; b != nil {
		if span := b.SpanOf(header.Key); span != nil {
			return span.Group, true
		}
	}
	return 0, false
}

// lostNothing reports whether a group still has every acknowledged write to a bucket.
func (x *scan) lostNothing(g ident.Group, bucket ident.ID) bool {
	return slices.ContainsFunc(x.recovery.Groups, func(r cluster.RecoveredGroup) bool { return r.Group == g && r.Source == cluster.SourceMajority }) &&
		!slices.ContainsFunc(x.recovery.Buckets, func(b cluster.RecoveredBucket) bool { return b.ID == bucket })
}

// madeSince reports whether a version ID was made after the recovery began. An ID begins with its time; the random IDs of the
// first release almost never fall into that period.
func (x *scan) madeSince(version ident.ID) bool {
	began, now := ident.ID{}.WithTime(x.recovery.Began), ident.ID{}.WithTime(time.Now().Add(maxClockSkew).UnixMilli())
	return version.Compare(began) > 0 && version.Compare(now) < 0
}

// writtenSince reports whether a shard was written after the recovery began. A part has only its writer to show it.
func (x *scan) writtenSince(v *cluster.View, header *shard.Info) bool {
	if header.Part == 0 {
		return x.madeSince(header.Version)
	}
	return x.running(v, header.Writer.Node, header.Writer.StartID)
}

// running reports whether a writer is a process that started after the recovery began.
func (x *scan) running(v *cluster.View, node ident.Node, start ident.ID) bool {
	// Until a node runs again, the restored map has a start ID from before the recovery.
	n := v.Nodes[node]
	return n != nil && n.StartID == start &&
		slices.ContainsFunc(x.merge.lists, func(l *list) bool { return l.drive != nil && l.drive.Node == n.ID && l.failure() == nil })
}

// current says what the key of an unrecorded write has now.
func (x *scan) current(ctx context.Context, header *shard.Info) string {
	var a *metadata.Answer
	err := try(ctx, func(ctx context.Context) (err error) {
		a, err = x.router.QueryByID(ctx, header.Bucket, &metadata.Query{Op: metadata.QueryList, Prefix: header.Key, Max: 1})
		return err
	})
	switch {
	case err != nil:
		return admin.CurrentUnknown
	case len(a.Entries) == 0 || a.Entries[0].Key != header.Key:
		return admin.CurrentNone
	case a.Entries[0].ModTime > x.recovery.Began || x.madeSince(a.Entries[0].Version): // it may have stated an older time
		return admin.CurrentNewer
	}
	return admin.CurrentOlder
}
