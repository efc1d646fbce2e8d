package read

import (
	"testing"
	"time"

	"objstore/blob"
)

func TestWithoutATokenAStuckReadIsHedgedAndAQueuedOneIsNot(t *testing.T) {
	began := time.Now()
	now := began.Add(3 * time.Second)
	for name, c := range map[string]struct {
		answered time.Time // the start of the read that the drive has just answered
		hedged   bool
	}{
		"queued":           {began.Add(-time.Second), false},
		"a little unlucky": {began.Add(time.Second / 2), false},
		"stuck":            {began.Add(2 * time.Second), true},
	} {
		r := &Reader{Config: Config{HedgeMax: time.Second, ReadTimeout: 5 * time.Second, AdmitTimeout: 30 * time.Second,
			Drives: &blob.Drives{OnEvent: func(blob.Event) {}}}}
		for range hedgeBurst {
			r.hedges.take(now)
		}
		drive := &blob.Target{Health: new(blob.Health)}
		drive.Health.RecordRead(c.answered, now)
		f := &fetch{r: r, reads: []shardRead{{state: readOpen, at: drive, began: began}}}
		if hedged := f.markLate(began, now); hedged != c.hedged {
			t.Errorf("%s: hedged is %t", name, hedged)
		}
	}
}
