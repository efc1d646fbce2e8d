package table

import (
	"strings"
	"testing"

	"objstore/admin"
)

func TestBucketListMarksWhatIsNotKnown(t *testing.T) {
	list := admin.BucketList{Unanswered: []admin.UnansweredGroup{{Group: 3, Error: "no leader"}}, Buckets: []admin.Bucket{
		{Name: "empty", ID: "0a1b", Owner: "root", Status: &admin.BucketStatus{Versioning: "off", Usage: admin.UsageExact}},
		{Name: "large", Status: &admin.BucketStatus{Versioning: "enabled", ObjectLock: true, Usage: admin.UsageCounting, Objects: 5, Versions: 7, Bytes: 1024, UploadBytes: 1024, QuotaBytes: 1 << 30}},
		{Name: "silent", ID: "2c3d", Owner: "alice"},
	}}
	const want = `BUCKET  OWNER      VERSIONING  LOCK  OBJECTS  VERSIONS  SIZE      QUOTA    UNFINISHED  ID
empty   root       off         off   0        0         0 B       none     0 B         0a1b
large   (removed)  enabled     on    5+       7+        2.0 KiB+  1.0 GiB  1.0 KiB+    ?
silent  alice      ?           ?     ?        ?         ?         ?        ?           2c3d
SIZE includes UNFINISHED. To list or abort those uploads, use objstore uploads.
Usage is still being counted: a figure with + is a lower bound.
Metadata group 3 did not answer, so its buckets show ?: no leader
`
	var got strings.Builder
	if err := BucketList(&got, &list); err != nil || got.String() != want {
		t.Errorf("error %v, table:\n%s", err, &got)
	}
}
