package outlier

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestPropertiesOfTheRule(t *testing.T) {
	const floor = 0.1
	none, all := func(int) bool { return false }, func(int) bool { return true }
	for seed := range uint64(2000) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		n := minParts + rnd.IntN(20)
		anyScale := func() float64 { return math.Pow(10, 6*rnd.Float64()-4) }
		draw := func(typical func() float64) map[int]measure {
			parts := map[int]measure{}
			for id := range n {
				v := typical()
				parts[id] = measure{v, v * (1 + rnd.Float64())}
			}
			return parts
		}

		wild := draw(anyScale)
		kept := outliers(wild, floor, all)
		if 2*len(kept) >= n {
			t.Fatalf("seed %d: %d of %d parts are outliers", seed, len(kept), n)
		}
		for _, id := range outliers(wild, floor, none) {
			if wild[id].Typical <= floor {
				t.Fatalf("seed %d: part %d is an outlier below the floor", seed, id)
			}
			wild[id] = measure{wild[id].Typical * 0.6, wild[id].High}
			if !slices.Contains(outliers(wild, floor, all), id) {
				t.Fatalf("seed %d: part %d returns after a small improvement", seed, id)
			}
		}

		scale := anyScale()
		alike := draw(func() float64 { return scale * (1 + rnd.Float64()) })
		if found := outliers(alike, floor, all); len(found) > 0 {
			t.Fatalf("seed %d: %v are outliers among similar parts", seed, found)
		}
		bad := rnd.Perm(n)[:1+rnd.IntN((n-1)/2)]
		for _, id := range bad {
			alike[id] = measure{floor + 20*scale, floor + 40*scale}
		}
		found := outliers(alike, floor, none)
		slices.Sort(bad)
		slices.Sort(found)
		if !slices.Equal(found, bad) {
			t.Fatalf("seed %d: found %v, expected %v", seed, found, bad)
		}
	}
}
