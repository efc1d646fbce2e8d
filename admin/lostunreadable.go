package admin

import (
	"cmp"
	"slices"
)

// UnreadableObjects counts the entries that LostReport.Unreadable would have.
type UnreadableObjects struct {
	Objects int64 `json:"objects"`
	// Complete is false if a metadata group did not answer or the count took too long. There may then be more.
	Complete bool     `json:"complete"`
	Drives   []uint32 `json:"drives,omitempty"` // are down, and have shards that those objects need
}

// UnreadableObject is a version or an open multipart upload with too few intact shards on the drives
// that work. It is lost if the drives that are down never return. Its first fields are as in LostObject.
type UnreadableObject struct {
	Bucket   string `json:"bucket"`
	BucketID string `json:"bucket_id,omitempty"`
	Key      string `json:"key"`
	Version  string `json:"version,omitempty"`
	UploadID string `json:"upload_id,omitempty"`
	Size     *int64 `json:"size"`
	Parts    []int  `json:"parts,omitempty"`
	VersionInfo

	Drives []uint32 `json:"drives"`        // are down, and should have its shards; sorted
	Needed int      `json:"drives_needed"` // how many of Drives must return, whichever they are
}

func compareUnreadable(a, b UnreadableObject) int {
	return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Key, b.Key),
		cmp.Compare(a.UploadID, b.UploadID), cmp.Compare(a.Version, b.Version))
}

// mergeUnreadable sorts a list, and joins the entries for the parts of one object.
func mergeUnreadable(all []UnreadableObject) (merged []UnreadableObject) {
	slices.SortStableFunc(all, compareUnreadable)
	for _, o := range all {
		if n := len(merged); n == 0 || compareUnreadable(merged[n-1], o) != 0 {
			o.Parts = slices.Clone(o.Parts)
			merged = append(merged, o)
			continue
		}
		m := &merged[len(merged)-1]
		m.Size, m.VersionInfo = cmp.Or(m.Size, o.Size), cmp.Or(m.VersionInfo, o.VersionInfo)
		m.Parts = append(m.Parts, o.Parts...)
		spare := min(len(m.Drives)-m.Needed, len(o.Drives)-o.Needed) // drives that may stay down
		m.Drives = slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.Drives, o.Drives))))
		m.Needed = len(m.Drives) - spare
	}
	for i := range merged {
		slices.Sort(merged[i].Parts)
		merged[i].Parts = slices.Compact(merged[i].Parts)
	}
	return merged
}
