package migrate

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/patience"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// TestSeededMigrations interleaves random changes in both stores with runs of migrate, some of which
// are killed. It has no model of migrate: it lists both stores around each run, and checks what the
// guide promises (seededchecks_test.go).
//
// Each seed has its own bucket. The seed decides the bucket's first versioning state, and whether
// users change the bucket here too. E2E_SEED=n repeats a failure as the first seed.
func TestSeededMigrations(t *testing.T) {
	t.Parallel()
	first := testrand.SeedOr(t, testcluster.SoakSize(0, uint64(rand.Uint32())))
	r := newRig(t)
	for i := range testcluster.SoakSize[uint64](9, 300) {
		seed := first + i
		t.Run(fmt.Sprint("E2E_SEED=", seed), func(t *testing.T) { newScenario(r.with(t), seed).play() })
	}
}

const (
	scenarioRuns = 8
	scenarioKeys = 3

	versioningOn        = "Enabled"
	versioningSuspended = "Suspended"
)

// scenario is the life of one bucket.
type scenario struct {
	*rig
	rand   *rand.Rand
	bucket string
	shared bool // users change the bucket here too
	bodies int

	own    map[listed]bool // what users wrote here
	tagged map[listed]bool // what users tagged here
	// chosen is the versioning state that a user chose here, while no run may change it.
	chosen string
	// inStep says that the last run ended by itself, and the source's versioning has not changed since.
	inStep bool
}

func newScenario(r *rig, seed uint64) *scenario {
	s := &scenario{rig: r, rand: rand.New(rand.NewPCG(seed, 51)), bucket: fmt.Sprint("seed-", seed),
		shared: seed/3%3 > 0, own: map[listed]bool{}, tagged: map[listed]bool{}}
	s.Put(s.old, s.bucket, "")
	for _, state := range []string{versioningOn, versioningSuspended}[:seed%3] {
		s.changeObject(s.old)
		s.setVersioning(s.old, state)
	}
	return s
}

func (s *scenario) play() {
	for range scenarioRuns {
		for range 1 + s.rand.IntN(5) {
			if s.shared && s.rand.IntN(3) == 0 && s.existsHere() {
				s.changeHere()
			} else {
				s.changeSource()
			}
		}
		flags := [][]string{nil, nil, nil, {"--verify"}, {"--delete"}, {"--delete"}, {"--overwrite"},
			{"--delete", "--overwrite"}, {"--delete", "--overwrite", "--dry-run"}}
		run := &checkedRun{flags: flags[s.rand.IntN(len(flags))], at: 1 + s.rand.Int64N(5)}
		switch n := s.rand.IntN(10); {
		case n < 3:
			run.event = killEvent
		case n == 3:
			run.event = sourceEvent
		case n < 6 && s.shared:
			run.event = raceEvent
		}
		s.migrateChecked(run)
	}

	// Whatever happened, the flags that the reports advise lead to a complete copy.
	last := &checkedRun{flags: []string{"--delete", "--overwrite"}}
	s.migrateChecked(last)
	if last.status != 0 {
		s.Fatalf("the last run has exit status %d", last.status)
	}
	s.settled(0, "--bucket="+s.bucket, "--verify")
}

func (s *scenario) existsHere() bool {
	exists, err := s.new.BucketExists(s.Context(), s.bucket)
	s.Check(err)
	return exists
}

func (s *scenario) nameOf(store stores.Server) string {
	if store.URL == s.old.URL {
		return "source"
	}
	return "here"
}

func (s *scenario) versioning(store stores.Server) string {
	config, err := store.GetBucketVersioning(s.Context(), s.bucket)
	s.Check(err)
	return config.Status
}

func (s *scenario) setVersioning(store stores.Server, state string) {
	s.Logf("%s: versioning %s", s.nameOf(store), state)
	s.Check(store.SetBucketVersioning(s.Context(), s.bucket, minio.BucketVersioningConfiguration{Status: state}))
}

func (s *scenario) toggleVersioning(store stores.Server) (state string) {
	state = versioningOn
	if s.versioning(store) == versioningOn {
		state = versioningSuspended
	}
	s.setVersioning(store, state)
	return state
}

func (s *scenario) changeSource() {
	if s.rand.IntN(20) > 0 {
		s.changeObject(s.old)
		return
	}
	s.toggleVersioning(s.old)
	s.chosen, s.inStep = "", false
}

func (s *scenario) changeHere() {
	before := s.list(s.new)
	switch n, all := s.rand.IntN(10), before.objects(); {
	case n == 0:
		s.chosen = s.toggleVersioning(s.new)
		if !s.inStep { // a killed run's state is not the user's
			s.chosen = ""
		}
	case n == 1 && all != nil:
		v := all[s.rand.IntN(len(all))]
		s.Logf("here: tag %v", v)
		s.Set(s.new, s.bucket+"/"+v.key, "tagging&versionId="+v.id, stores.TagSet("by", "user"))
		s.tagged[v] = true
	default:
		s.changeObject(s.new)
		for key, versions := range s.list(s.new) {
			if top := versions[len(versions)-1]; !slices.Contains(before[key], top) {
				s.own[top] = true
			}
		}
	}
}

func (s *scenario) newBody() string {
	s.bodies++
	return fmt.Sprint("body ", s.bodies)
}

// changeObject does one of the things that clients do to a key.
func (s *scenario) changeObject(store stores.Server) {
	key := fmt.Sprint("k", s.rand.IntN(scenarioKeys))
	path, versions := s.bucket+"/"+key, s.list(store)[key]
	var v listed
	if versions != nil {
		v = versions[s.rand.IntN(len(versions))]
	}
	var did string
	switch n := s.rand.IntN(20); {
	case n < 5:
		did = "delete"
		s.Remove(store, path, "")
	case n < 8 && versions != nil:
		did = "remove " + v.String()
		s.Remove(store, path, "versionId="+v.id)
	case n == 8 && v.etag != "" && v.id != "null":
		did = "restore " + v.String()
		s.Put(store, path, "", "X-Amz-Copy-Source", path+"?versionId="+v.id)
	case n == 9 && store.URL == s.old.URL:
		did = "upload in parts"
		s.PutParts(s.old, s.bucket, key, 9)
	case n == 9 && v.etag != "":
		did = "edit the metadata of " + v.String() // clients send back the entries that they do not know
		h, _ := s.Call(store, http.MethodHead, path, "versionId="+v.id, "")
		s.Put(store, path, "", "X-Amz-Copy-Source", path+"?versionId="+v.id, "X-Amz-Metadata-Directive", "REPLACE",
			"X-Amz-Meta-Objstore-Source", h.Get("X-Amz-Meta-Objstore-Source"), "X-Amz-Meta-Edited", s.newBody())
	case n < 12:
		did = "put a twin" // ETags cannot tell these apart
		s.Put(store, path, "twin")
	default:
		did = "put"
		s.Put(store, path, s.newBody())
	}
	s.Logf("%s: %s: %s, leaving %v", s.nameOf(store), key, did, s.list(store)[key])
}

// runEvent is what happens at one of a run's writes.
type runEvent string

const (
	killEvent   runEvent = "kill" // the write takes effect, and the process is killed before the response
	raceEvent   runEvent = "race" // a user writes to the same key here just before
	sourceEvent runEvent = "race at the source"
)

// checkedRun is one run of migrate, and its outcome.
type checkedRun struct {
	flags []string
	event runEvent
	at    int64 // which write has the event

	status int                              // -1 if it was killed
	raced  atomic.Pointer[minio.UploadInfo] // the write of a race
}

// racedAt reports whether a key was written during the run, in either store.
func (run *checkedRun) racedAt(key string) bool {
	w := run.raced.Load()
	return w != nil && w.Key == key
}

func (run *checkedRun) has(flag string) bool { return slices.Contains(run.flags, flag) }

// execute runs migrate through a proxy. One key is copied at a time, so that a seed repeats.
func (s *scenario) execute(run *checkedRun) {
	ctx, kill := context.WithTimeout(s.Context(), patience.Limit)
	defer kill()
	exited, body := make(chan struct{}), s.newBody()
	var writes atomic.Int64
	var killed atomic.Bool
	p := s.Proxy(s.new, func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		counts := (run.event == killEvent && !stores.Reads(q)) || (run.event != "" && stores.WritesObject(q))
		chosen := counts && writes.Add(1) == run.at
		if store, races := map[runEvent]stores.Server{raceEvent: s.new, sourceEvent: s.old}[run.event]; chosen && races {
			key := strings.TrimPrefix(q.URL.Path, "/"+s.bucket+"/")
			info, err := store.PutObject(ctx, s.bucket, key, strings.NewReader(body), int64(len(body)), minio.PutObjectOptions{})
			run.raced.Store(&info)
			if err != nil {
				s.Error(err)
			}
		}
		stores.Edit(w, q, pass, func(http.Header, []byte) {
			if chosen && run.event == killEvent {
				killed.Store(true)
				kill()
				<-exited
			}
		})
	})
	defer p.Close()
	defer close(exited)
	var out bytes.Buffer
	cmd := s.migrateCommand(append([]string{"--bucket", s.bucket, "--concurrency=1", "--verbose",
		"--endpoint", p.URL, "--admin-endpoint", s.cluster.Nodes[0].Admin}, run.flags...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	s.Check(cmd.Start())
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })()
	err := cmd.Wait()
	run.status = cmd.ProcessState.ExitCode()
	s.Logf("migrate %v, %s at write %d: status %d\n%s", run.flags, cmp.Or(run.event, "nothing"), run.at, run.status, &out)
	if !slices.Contains([]int{0, 1, 3}, run.status) && !killed.Load() {
		s.Fatal(err)
	}
}

func TestAKilledRunStillFollowsTheSourcesVersioning(t *testing.T) {
	t.Parallel()
	s := newScenario(newRig(t), 1)
	s.migrateChecked(&checkedRun{})
	for write := int64(1); write <= 4; write++ {
		for range 2 { // it is suspended, and then enabled
			want := s.toggleVersioning(s.old)
			s.migrateChecked(&checkedRun{event: killEvent, at: write})
			resumed := &checkedRun{}
			s.migrateChecked(resumed)
			if resumed.status != 0 || s.versioning(s.new) != want {
				t.Fatalf("after a kill at write %d: exit status %d, and versioning is %s instead of %s", write, resumed.status, s.versioning(s.new), want)
			}
		}
	}
}
