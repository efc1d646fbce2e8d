package table

import (
	"strings"
	"testing"

	"objstore/admin"
)

func TestTheUnreadablePartsOfAnObjectNeedTheDrivesOfAll(t *testing.T) {
	part := func(key string, number, needed int, drives ...uint32) admin.UnreadableObject {
		return admin.UnreadableObject{Bucket: "b", Key: key, Parts: []int{number}, Drives: drives, Needed: needed}
	}
	var r admin.LostReport
	r.Add(admin.LostReport{Unreadable: []admin.UnreadableObject{part("x y", 2, 1, 1, 2, 3), part("a", 7, 1, 5)}})
	r.Add(admin.LostReport{Unreadable: []admin.UnreadableObject{part("x y", 1, 2, 2, 3, 4), part("a", 9, 1, 4, 5)}})
	var out strings.Builder
	if err := LostReport(&out, &r); err != nil {
		t.Fatal(err)
	}
	const want = `These objects cannot be read until drives return. Abandoning the shards on those drives would destroy them.
BUCKET  KEY    SIZE  PARTS  NEEDS DRIVES      VERSION ID
b       a      ?     7,9    4,5               -
b       "x y"  ?     1-2    any 3 of 1,2,3,4  -
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out.String(), want)
	}
}
