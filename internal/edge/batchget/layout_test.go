package batchget

import (
	"fmt"
	"math"
	"testing"
)

// body is an entry with its result. A negative at is absent, and a negative length is a failure.
type body struct{ at, length int64 }

func layOut(limit int64, bodies ...body) ([]Result, int64, error) {
	entries, results := make([]Entry, len(bodies)), make([]Result, len(bodies))
	for i, b := range bodies {
		if b.at >= 0 {
			entries[i].At = &b.at
		}
		if b.length >= 0 {
			results[i] = Result{Status: StatusOK, Length: b.length}
		}
	}
	total, err := Layout(entries, results, limit)
	return results, total, err
}

func TestLayout(t *testing.T) {
	for _, c := range []struct {
		limit  int64
		bodies []body
		want   string
	}{
		{129, []body{{-1, 1}, {-1, 64}, {-1, 1}}, "[0 64 128]"},
		{65, []body{{-1, 1}, {999, -1}, {-1, 1}}, "[0 0 64]"},
		{200, []body{{100, 5}, {3, 1}, {-1, 36}}, "[100 3 64]"},
		{10, []body{{-1, 10}, {-1, 0}, {5, 0}}, "[0 10 5]"},
		{0, []body{{-1, 0}}, "[0]"},
		{64, []body{{-1, 1}, {-1, 1}, {-1, 1}, {-1, 0}},
			"entry 1 (1 bytes at 64) does not fit: the buffer has 64 bytes and the batch needs 129"},
		{200, []body{{100, 5}, {3, 1}, {-1, 37}}, "entry 2 (37 bytes at 64) overlaps entry 0 (5 bytes at 100)"},
		{NoLimit, []body{{math.MaxInt64 - 1, 1}, {-1, 1}},
			"entry 1 (1 bytes at 9223372036854775808) ends beyond any buffer"},
	} {
		results, _, err := layOut(c.limit, c.bodies...)
		var positions []int64
		for _, r := range results {
			positions = append(positions, r.At)
		}
		got := fmt.Sprint(positions)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%v in %d bytes: got %s, want %s", c.bodies, c.limit, got, c.want)
		}
	}
}

func FuzzLayout(f *testing.F) {
	const most = int64(math.MaxInt64)
	f.Add(int64(200), int64(100), int64(5), int64(3), int64(1), int64(-1), int64(36))
	f.Add(most, int64(0), most, int64(-1), most, most, most)
	f.Fuzz(func(t *testing.T, limit, at0, n0, at1, n1, at2, n2 int64) {
		limit &= most
		results, total, err := layOut(limit, body{at0, n0}, body{at1, n1}, body{at2, n2})
		if err != nil {
			return
		}
		for i, a := range results {
			if a.At < 0 || a.At > limit-a.Length {
				t.Fatalf("%+v lies outside %d bytes", a, limit)
			}
			for _, b := range results[:i] {
				if max(a.At, b.At) < min(a.At+a.Length, b.At+b.Length) {
					t.Fatalf("%+v overlaps %+v", a, b)
				}
			}
			total -= a.Length
		}
		if total != 0 {
			t.Fatalf("the total is off by %d", total)
		}
	})
}
