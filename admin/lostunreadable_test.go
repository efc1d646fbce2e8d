package admin

import (
	"strings"
	"testing"
)

func TestTheUnreadablePartsOfAnObjectNeedTheDrivesOfAll(t *testing.T) {
	part := func(key string, number, needed int, drives ...uint32) UnreadableObject {
		return UnreadableObject{Bucket: "b", Key: key, Parts: []int{number}, Drives: drives, Needed: needed}
	}
	var r LostReport
	r.Add(LostReport{Unreadable: []UnreadableObject{part("x y", 2, 1, 1, 2, 3), part("a", 7, 1, 5)}})
	r.Add(LostReport{Unreadable: []UnreadableObject{part("x y", 1, 2, 2, 3, 4), part("a", 9, 1, 4, 5)}})
	var out strings.Builder
	if err := r.WriteTable(&out); err != nil {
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
