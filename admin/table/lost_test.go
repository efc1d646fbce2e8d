package table

import (
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

func TestLostTable(t *testing.T) {
	since := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	var full admin.LostReport
	full.Add(admin.LostReport{PendingShards: 1, Unanswered: []admin.UnansweredGroup{{Group: 4, Error: "no leader"}}, Objects: []admin.LostObject{
		{Bucket: "b", Key: "über/x", Version: "1", Parts: []int{7, 2}, Shards: 6, MissingSince: since.Add(time.Hour)},
		{Bucket: "b", Key: "a\x1b[2J\n\t\u202e\x9b", Version: "2", Shards: 3},
		{Bucket: "a", Key: "end ", UploadID: "3", Parts: []int{1, 3, 5, 7, 9, 11, 13, 15, 17, 18}, Shards: 30, MissingSince: since},
	}})
	full.Add(admin.LostReport{Next: "5._w", Objects: []admin.LostObject{
		{Bucket: "b", Key: "über/x", Version: "1", Size: new(int64(99)), Parts: []int{1, 2, 3}, Shards: 6, MissingSince: since},
	}})
	for want, report := range map[string]admin.LostReport{
		"No lost objects were found.\n": {},
		"Metadata group 4 did not answer, so its lost objects are unknown: no leader\n": {Unanswered: full.Unanswered},
		`BUCKET  KEY                       SIZE         LOST PARTS                     LOST SHARDS  MISSING SINCE
a       "end "                    open upload  1,3,5,7,9,11,13,15 and 2 more  30           2026-03-01T12:00:00Z
b       "a\x1b[2J\n\t\u202e\x9b"  ?            -                              3            ?
b       über/x                    99           1-3,7                          12           2026-03-01T12:00:00Z
Metadata group 4 did not answer, so its lost objects are unknown: no leader
Repair is pending for 1 shard and may find more lost objects.
The list continues. Run the command again with --after 5._w
`: full,
	} {
		var got strings.Builder
		if err := LostReport(&got, &report); err != nil || got.String() != want {
			t.Errorf("got\n%s\nwant\n%s\n%v", &got, want, err)
		}
	}
}
