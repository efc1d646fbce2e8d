package replication

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

var (
	backlogs = flag.String("backlogs", "", "measure with these backlogs, such as 5000x4KiB,48x16MiB")
	rounds   = flag.Int("rounds", 3, "runs of replication and of migrate on each backlog")
	lagTime  = flag.Duration("lag-time", 15*time.Second, "how long each store takes writes while its lag is measured")
)

const (
	lagSamples = 500 // at most; watching every object would double the destination's load
	lagWriters = 64
	minLagPoll = 2 * time.Millisecond
	usagePoll  = 25 * time.Millisecond
	heapPoll   = 250 * time.Millisecond
)

// Each site is one node with one drive and plain HTTP, and every run has new processes. Memory and
// lag are measured with the first backlog's objects.
func TestCompareWithMigrateAndMinIO(t *testing.T) {
	if *backlogs == "" {
		t.Skip("a benchmark: run make bench-replication")
	}
	run := func(name string, measure func(*rig)) {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.cert = nil
			measure(r)
		})
	}
	parser := stores.New(t)
	for i, name := range strings.Split(*backlogs, ",") {
		count, size := parser.Workload(name)
		var rates, ratios []float64
		for round := range *rounds {
			run("drain-"+name, func(r *rig) {
				drain, migrate := r.compareWithMigrate(count, size, round%2 == 0)
				rates, ratios = append(rates, float64(count)/drain.stored), append(ratios, migrate.stored/drain.stored)
			})
		}
		rate := benchprobe.Median(rates)
		t.Logf("%s drains at %.0f objects/s (%.1f MiB/s), %.2f times as fast as migrate (median of %.2f)",
			name, rate, rate*float64(size)/(1<<20), benchprobe.Median(ratios), ratios)
		if i > 0 || rate == 0 {
			continue
		}
		run("memory-1x", func(r *rig) { r.measureMemory(count, size) })
		run("memory-10x", func(r *rig) { r.measureMemory(10*count, size) })
		run("lag-objstore", func(r *rig) { r.measureLag(r.objstorePair(), rate/2, size) })
		run("lag-MinIO", func(r *rig) { r.measureLag(r.minioPair(), rate/2, size) })
	}
}

// pair is two sites that replicate the bucket "bench" to "replica", without a proxy.
type pair struct{ from, to *site }

func (r *rig) objstorePair(env ...string) pair {
	p := pair{r.startSite(1, append(env, benchprobe.NoScrub, benchprobe.LeaderLease)...),
		r.startDestination(benchprobe.NoScrub, benchprobe.LeaderLease)}
	r.VersionedBucket(p.from.Server, "bench")
	r.VersionedBucket(p.to.Server, "replica")
	r.admin(p.from, "target", "add", "dr", "--s3", p.to.URL, "--key-file", p.to.keyFile)
	r.Set(p.from.Server, "bench", "replication", rule("dr", "replica", ""))
	r.wait(p.from, "bench", arrived)
	return p
}

func (r *rig) minioPair() pair {
	p := pair{&site{Server: r.StartMinIO(stores.MinIO{})}, &site{Server: r.StartMinIO(stores.MinIO{})}}
	r.VersionedBucket(p.from.Server, "bench")
	r.VersionedBucket(p.to.Server, "replica")
	_, withKeys, _ := strings.Cut(p.to.Alias("dr"), "=")
	r.mc(p.from, "replicate", "add", "site/bench", "--remote-bucket", withKeys+"/replica")
	return p
}

func (r *rig) buildBacklog(p pair, count int, size int64) {
	r.admin(p.from, "replication", "pause", "bench")
	r.Fill(p.from.Server, "bench", count, size)
}

// copyTime is in seconds. Replication records its progress about once a second, so the end of its
// command lags by a constant that says nothing about its rate.
type copyTime struct {
	stored   float64 // until the destination counts all versions and markers
	reported float64 // until the command has ended
}

// timeCopy times work, which fills a bucket at the destination. The source's data comes from its
// drive, so that the first copy does not warm the page cache for the second.
func (r *rig) timeCopy(p pair, bucket string, count int, work func()) (took copyTime) {
	dir := p.from.Nodes[0].Dirs[0]
	r.Check(benchprobe.Sync(dir))
	r.Check(benchprobe.Evict(dir))
	if early := len(r.versions(p.to, bucket, "")); early > 0 {
		r.Fatalf("%d versions arrived before the start", early)
	}
	api, err := admin.NewClient([]string{p.to.Nodes[0].Admin()}, p.to.AccessKey, p.to.SecretKey, "us-east-1")
	r.Check(err)
	began := time.Now()
	var watcher errgroup.Group
	watcher.Go(func() error {
		for retry.Pause(r.Context(), usagePoll) {
			if b, err := api.Bucket(r.Context(), bucket); err != nil || (b.Status != nil && b.Status.Versions+b.Status.DeleteMarkers >= int64(count)) {
				took.stored = time.Since(began).Seconds()
				return err
			}
		}
		return r.Context().Err()
	})
	work()
	took.reported = time.Since(began).Seconds()
	if got := len(r.versions(p.to, bucket, "")); got != count {
		r.Fatalf("%d versions arrived, want %d", got, count)
	}
	r.Check(watcher.Wait())
	return took
}

func (r *rig) timeDrain(p pair, count int) copyTime {
	return r.timeCopy(p, "replica", count, func() {
		r.admin(p.from, "replication", "resume", "bench")
		r.admin(p.from, "replication", "wait", "bench")
	})
}

func (r *rig) compareWithMigrate(count int, size int64, drainFirst bool) (drain, migrate copyTime) {
	p := r.objstorePair()
	r.buildBacklog(p, count, size)
	r.VersionedBucket(p.to.Server, "migrated")
	if drainFirst {
		drain = r.timeDrain(p, count)
	}
	migrate = r.timeCopy(p, "migrated", count, func() {
		cmd := r.command(p.to, r.binary, "migrate", "old/bench", "--to", "migrated", "--endpoint", p.to.URL)
		cmd.Env = append(cmd.Env, p.from.Alias("old"))
		r.Exec(0, cmd)
	})
	if !drainFirst {
		drain = r.timeDrain(p, count)
	}
	r.Logf("replication %.2f s (wait ended at %.2f s), migrate %.2f s (ended at %.2f s)",
		drain.stored, drain.reported, migrate.stored, migrate.reported)
	return drain, migrate
}

// measureMemory restarts the source before the drain, so that the writes' memory does not count.
// The metadata cache has its smallest size, because any read of a larger bucket fills more of it.
// The collector runs early, because a short drain would not use up its usual allowance of garbage.
func (r *rig) measureMemory(count int, size int64) {
	p := r.objstorePair("OBJ_META_CACHE_BYTES=8MiB", "GOGC=100")
	r.buildBacklog(p, count, size)
	r.Check(p.from.Stop())
	r.restart(p.from)
	peakMiB := func() int {
		peak, err := benchprobe.PeakResidentBytes(p.from.Nodes[0].Process.PID())
		r.Check(err)
		return peak >> 20
	}
	before := peakMiB()
	r.admin(p.from, "replication", "resume", "bench")
	wait, err := testcluster.StartProcess(r.adminCommand(p.from, "replication", "wait", "bench"), must.TempFile(r, ""))
	r.Check(err)
	var liveMiB []float64
	for wait.Err() == nil && retry.Pause(r.Context(), heapPoll) {
		var goal float64 // twice the live heap, at this GC percentage
		_, rest, _ := strings.Cut(r.fetch(p.from.Nodes[0].Admin()+"/metrics"), "\ngo_memstats_next_gc_bytes")
		_, err := fmt.Sscan(rest, &goal)
		r.Check(err)
		liveMiB = append(liveMiB, goal/2/(1<<20))
	}
	if got := len(r.versions(p.to, "replica", "")); got != count {
		r.Fatalf("%d versions arrived, want %d: %v", got, count, wait.Err())
	}
	r.Logf("%d objects: the source's peak memory is %d MiB (%d MiB before the drain), and its median live heap %.0f MiB",
		count, peakMiB(), before, benchprobe.Median(liveMiB))
}

// measureLag writes on a fixed schedule. An object's lag runs from the source's response until a
// HEAD finds it at the destination. A store that cannot keep the schedule shows a lower rate.
func (r *rig) measureLag(p pair, perSecond float64, size int64) {
	ctx, cancel := context.WithTimeout(r.Context(), *lagTime+patience.Limit)
	defer cancel()
	data := stores.Noise(int(size))
	r.Put(p.from.Server, "bench/first", "x")
	_, err := arrival(ctx, p.to, "first", time.Now())
	r.Check(err)
	r.Check(benchprobe.Sync(r.Home))

	stride := int(perSecond*lagTime.Seconds())/lagSamples + 1
	var writers, watchers errgroup.Group
	writers.SetLimit(lagWriters)
	lags := make([]time.Duration, lagSamples+1)
	count := 0
	began := time.Now()
	for ; time.Since(began) < *lagTime; count++ {
		i, key := count, fmt.Sprintf("%d/%d", count/500, count)
		writers.Go(func() error {
			_, err := p.from.PutObject(ctx, "bench", key, bytes.NewReader(data), size,
				minio.PutObjectOptions{DisableContentSha256: true})
			acknowledged := time.Now()
			if err == nil && i%stride == 0 {
				watchers.Go(func() (err error) {
					lags[i/stride], err = arrival(ctx, p.to, key, acknowledged)
					return err
				})
			}
			return err
		})
		retry.Pause(ctx, time.Duration(float64(i+1)/perSecond*float64(time.Second))-time.Since(began))
	}
	r.Check(writers.Wait())
	achieved := float64(count) / time.Since(began).Seconds()
	r.Check(watchers.Wait())
	lags = lags[:(count-1)/stride+1]
	slices.Sort(lags)
	r.Logf("%.0f writes/s of %.0f offered: lag p50 %d ms, p99 %d ms (%d samples)", achieved, perSecond,
		lags[len(lags)/2].Milliseconds(), lags[len(lags)*99/100].Milliseconds(), len(lags))
}

// arrival polls for an object. Pauses grow with the lag, so that polling adds little to the load of
// a store that has fallen behind; they add at most a quarter to the result.
func arrival(ctx context.Context, s *site, key string, since time.Time) (time.Duration, error) {
	for retry.Pause(ctx, max(minLagPoll, time.Since(since)/4)) {
		_, err := s.StatObject(ctx, "replica", key, minio.StatObjectOptions{})
		if minio.ToErrorResponse(err).StatusCode != http.StatusNotFound {
			return time.Since(since), err
		}
	}
	return 0, fmt.Errorf("wait for %s: %w", key, ctx.Err())
}
