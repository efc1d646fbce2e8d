package placement

import (
	"math"
	"testing"

	"objstore/internal/ident"
)

func TestTheFirstDriveToFillLimitsUsableSpace(t *testing.T) {
	c := uniform(t, profile(2, 2), 4, 1)
	for name, tc := range map[string]struct {
		free []uint64 // of the first drives; the others are down
		want Usable
	}{
		"equal drives":  {[]uint64{400, 400, 400, 400}, Usable{Bytes: 800, Drive: 1}},
		"a large drive": {[]uint64{900, 400, 400, 400}, Usable{Bytes: 800, Drive: 2}},
		"a small drive": {[]uint64{400, 400, 400, 100}, Usable{Bytes: 200, Drive: 4}},
		"a full drive":  {[]uint64{400, 400, 0, 400}, Usable{Drive: 3}},
		"one is down":   {[]uint64{400, 300, 400}, Usable{Bytes: 600, Drive: 2, Unmeasured: 1}},
		"all are down":  {nil, Usable{Unmeasured: 4}},
	} {
		in := Input{View: c.view(), Working: map[ident.Drive]Space{}}
		for i, free := range tc.free {
			in.Working[ident.Drive(i+1)] = Space{Used: 50, Free: free}
		}
		if got := UsableSpace(in); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

func TestUsableSpaceAfterGrowthIsPredicted(t *testing.T) {
	c := newCluster(t, profile(2, 2), 100, equal(1), equal(1), equal(1), equal(1))
	c.bytes[0] = terabyte / 200
	expect := func(when string, in Input, terabytes float64) {
		t.Helper()
		if got := float64(UsableSpace(in).Bytes) / terabyte; math.Abs(got-terabytes) > 0.04 {
			t.Errorf("%s: %.3f TiB are usable, want %.3f", when, got, terabytes)
		}
	}
	c.addNode(terabyte)
	expect("before the new node has slots", c.input(), 1)
	expect("in a dry run", Settled(c.input()), 1.5)
	c.start(c.plan().Moves)
	expect("during the moves", c.input(), 1.5)
	c.converge()
	expect("after them", c.input(), 1.5)
}
