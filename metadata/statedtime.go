package metadata

// A copy of another store's version keeps its original's time, because sync tools, lifecycle rules
// and people decide by it. Command.StatedTime carries that time.
//
// It changes only Version.ModTime. Seq still orders the versions, and a default retention still
// counts from the commit. Invariant: ModTime increases strictly along the versions that a key has,
// so a client that sorts them by time finds the order of Seq. Lifecycle relies on that too,
// because it counts a version's noncurrent age from its successor's time.
//
// A time that is too early is raised, not refused, so that a copy can always go on top of a key. A
// future time is lowered, or one source with a wrong clock would date every later write to its keys
// in the future. A null version that the write replaces does not count, so a key's time can go back,
// which a cache that revalidates with If-Modified-Since misses.
//
// A multipart upload states its time when it completes, so no row needs a new field. A second
// timestamp for the commit would keep both facts, but S3 has no place to show it, and every row of a
// listing would grow. The recovery report reads the commit's time from the version's internal ID.

// statedVersion is the version of OpPut, OpDelete and OpCompleteUpload with a stated time, which
// follows the op's other fields. Otherwise it has the effect of the op's newestVersion.
const statedVersion = 4

func canStateTime(op Op) bool { return op == OpPut || op == OpDelete || op == OpCompleteUpload }

func (c *Command) statesTime() bool { return c.StatedTime != 0 && canStateTime(c.Op) }

// IsStatedMarker reports whether id belongs to a delete marker that stated its time. A marker has no
// metadata, so this is how a migration tells its markers from a user's. It is false for the null ID.
func (id VersionID) IsStatedMarker() bool { return id.Seq != 0 && id.ID == id.ID.WithTime(0) }

func readStatedTime(d *dec) int64 {
	ms := d.int()
	if ms <= 0 {
		d.failf("read the stated time %d, expected a positive one", ms)
	}
	return ms
}

// versionTime returns the ModTime of a new version. Call it after the version that it replaces has
// been removed: a stated time may be earlier than that version's.
func (t *txn) versionTime(key string, c *change) (int64, error) {
	if !t.c.statesTime() {
		return t.modTime(c.hasLatest, c.latest.ModTime), nil
	}
	ms := min(t.c.StatedTime, t.c.Now)
	var err error
	switch {
	case !c.hasLatest || t.sp.Versioning == VersioningOff:
	case c.replaced == nil || c.replaced.Seq != c.latest.Seq:
		ms = max(ms, c.latest.ModTime+1)
	default:
		err = t.newestFrom(key, c.latest.Seq-1, func(below summary) bool {
			ms = max(ms, below.ModTime+1)
			return false
		})
	}
	return ms, err
}
