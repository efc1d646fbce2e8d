package lifecycle

import (
	"fmt"
	"testing"
	"time"

	"objstore/internal/ident"
)

func TestRulesThatDoNotFitAreReloadedAtALimitedRate(t *testing.T) {
	var config Config
	for i := range MaxRules {
		config.Rules = append(config.Rules, Rule{ID: fmt.Sprint("rule-", i), Enabled: true, Days: new(int64(30)),
			Filter: Filter{Prefix: new(fmt.Sprintf("%017d/", i))}})
	}
	stored, err := config.Encode()
	if err != nil {
		t.Fatal(err)
	}
	decoded := new(Cache).Load(ident.ID{1}, stored, Day)
	const buckets, devNode = 100, 26 << 20
	for size, mostLoads := range map[int64]int{minCacheBytes: buckets + 30, devNode: buckets} {
		c := Cache{MaxBytes: size}
		now := time.Unix(1, 0)
		loads := 0
		for request := range 20 * buckets {
			if id := (ident.ID{1, byte(request % buckets)}); c.Get(id) == nil && c.ShouldLoad(id, now) {
				c.insert(id, decoded)
				loads++
			}
		}
		if all := len(c.mu.entries) == buckets; loads > mostLoads || c.mu.bytes > size || all != (size == devNode) {
			t.Errorf("limit %d: %d loads, and %d entries in %d bytes", size, loads, len(c.mu.entries), c.mu.bytes)
		}
		if !c.ShouldLoad(ident.ID{2}, now) {
			t.Error("another bucket's new rules are not loaded")
		}
		for id := range c.mu.evicted {
			if now = now.Add(time.Second); !c.ShouldLoad(id, now) {
				t.Error("evicted rules never come back")
			}
		}
	}
}
