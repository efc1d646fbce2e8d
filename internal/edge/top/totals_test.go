package top

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// scraper charges a recorder, and reads it as Prometheus does: only the differences between samples count.
type scraper struct {
	t        *testing.T
	recorder *Recorder
	charged  map[string]Usage // This is the truth, by bucket.
	present  map[string]Usage // This is the last scrape.
	last     map[string]Usage // It has the last sample of every series that ever existed.
	increase map[string]Usage
	resets   int
}

// newScraper makes a cluster that has every bucket but those whose names begin with "absent".
func newScraper(t *testing.T) *scraper {
	s := &scraper{t: t, charged: map[string]Usage{}, last: map[string]Usage{}, increase: map[string]Usage{}}
	s.recorder = NewRecorder(func(bucket string) string {
		if strings.HasPrefix(bucket, "absent") {
			return ""
		}
		return bucket
	})
	s.scrapeAfter(0)
	return s
}

func addTo(sums map[string]Usage, name string, u Usage) {
	u.Add(sums[name])
	sums[name] = u
}

func sumOf(usage map[string]Usage) (sum Usage) {
	for _, u := range usage {
		sum.Add(u)
	}
	return sum
}

func (s *scraper) charge(bucket string, u Usage) {
	s.recorder.Charge(&Names{Buckets: bucket}, u)
	addTo(s.charged, bucket, u)
}

// touch sends one small request to each of count buckets.
func (s *scraper) touch(prefix string, count int) {
	for i := range count {
		s.charge(fmt.Sprint(prefix, i), Usage{Requests: 1, Sent: 100})
	}
}

func (s *scraper) scrapeAfter(interval time.Duration) {
	s.t.Helper()
	run(s.recorder, interval)
	s.present = s.recorder.BucketTotals()
	if len(s.present) > MaxLabels+1 {
		s.t.Fatalf("there are %d labels", len(s.present))
	}
	for label, u := range s.present {
		switch before, ok := s.last[label]; {
		case ok && u.Requests >= before.Requests:
			added := u
			added.subtract(before)
			addTo(s.increase, label, added)
		case u != (Usage{}):
			s.t.Fatalf("%s starts with %+v", label, u)
		case ok:
			s.resets++
		}
		s.last[label] = u
	}
}

// expect waits for all load to appear, and requires that these buckets have exactly theirs.
func (s *scraper) expect(buckets ...string) {
	s.t.Helper()
	for range 4 {
		s.scrapeAfter(time.Minute)
	}
	for _, bucket := range buckets {
		if s.increase[bucket] != s.charged[bucket] {
			s.t.Errorf("%s has increased by %+v, want %+v", bucket, s.increase[bucket], s.charged[bucket])
		}
	}
	for label, u := range s.increase {
		if label != OtherLabel && u.Cost() > s.charged[label].Cost() {
			s.t.Fatalf("%s has increased by %+v, but had only %+v", label, u, s.charged[label])
		}
	}
	if got, want := sumOf(s.increase), sumOf(s.charged); got != want {
		s.t.Errorf("all series have increased by %+v, want %+v", got, want)
	}
}

func TestABurstBeforeTheFirstScrapeCountsAlsoAfterAnIdleDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScraper(t)
		s.charge("nightly", Usage{1, 2, 3, 4, 5})
		s.expect("nightly")
		s.scrapeAfter(idleLimit - time.Hour)
		if len(s.present) != 2 {
			t.Errorf("before the day is over, the totals are %v", s.present)
		}
		s.scrapeAfter(time.Hour)
		if len(s.present) != 1 {
			t.Errorf("after the day, the totals are %v", s.present)
		}
		s.charge("nightly", Usage{10, 20, 30, 40, 50})
		s.expect("nightly")
	})
}

func TestTheBusiestOfTenTimesTooManyBucketsHaveTotals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScraper(t)
		for minute := range 8 {
			s.touch("quiet", 10*MaxLabels)
			if minute >= 3 { // every place is taken by now
				s.charge("many requests", Usage{Requests: 200})
				s.charge("many bytes", Usage{Requests: 1, Received: 1 << 30})
			}
			if minute == 5 {
				s.charge("one burst", Usage{Requests: 1, Sent: 1 << 30})
			}
			s.scrapeAfter(time.Minute)
		}
		s.expect("many requests", "many bytes", "one burst")
		if want := MaxLabels - turnover + 4; len(s.last) != want {
			t.Errorf("%d labels have existed, want %d: quiet buckets must not replace each other", len(s.last), want)
		}
	})
}

func TestNoLoadIsLostWhileBucketsLeaveAndReturn(t *testing.T) {
	for _, interval := range []time.Duration{14 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			seed := rand.Uint64()
			t.Log("seed", seed)
			random := rand.New(rand.NewPCG(seed, 0))
			s := newScraper(t)
			for range 40 * time.Minute / interval {
				for range interval / (2 * time.Second) {
					for range 30 {
						s.charge(fmt.Sprint(random.IntN(2*MaxLabels)), Usage{Requests: 1, Sent: 1 << random.IntN(34)})
					}
					run(s.recorder, 2*time.Second)
				}
				s.scrapeAfter(0)
			}
			s.expect()
			if s.resets == 0 {
				t.Error("no bucket has returned")
			}
		})
	}
}

func TestNamesThatAreNoBucketsGetNoTotals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScraper(t)
		s.charge("real", Usage{Requests: 1})
		s.scrapeAfter(time.Minute)
		for i := range 10 * MaxLabels {
			s.charge(fmt.Sprint("absent", i), Usage{Requests: 1, Sent: 1 << 30})
		}
		s.charge("", Usage{Requests: 1})
		s.expect("real")
		if len(s.last) != 2 {
			t.Errorf("%d labels have existed", len(s.last))
		}
	})
}

func TestFormerlyBusyBucketsMakeRoomButKeepTheirLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScraper(t)
		run(s.recorder, round-step)
		for i := range MaxLabels - turnover {
			s.charge(fmt.Sprint(i), Usage{Requests: 1, Sent: 1 << 30})
		}
		run(s.recorder, step)
		s.charge("before their first scrape", Usage{Requests: 1, Sent: 1 << 40})
		s.scrapeAfter(step)
		s.scrapeAfter(time.Minute)
		s.expect("before their first scrape")

		s.scrapeAfter(10 * round)
		s.charge("modest", Usage{Requests: 1, Sent: 4 * minLead})
		s.expect("modest")
	})
}
