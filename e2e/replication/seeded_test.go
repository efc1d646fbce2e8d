package replication

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/testcluster"
)

// served returns an object's body, or "" if the key serves nothing.
func (r *rig) served(s *site, path string) string {
	r.Helper()
	status, _, body := r.Try(s.Server, http.MethodGet, path, "", "")
	if status == http.StatusNotFound {
		return ""
	}
	if status != http.StatusOK {
		r.Fatalf("%s: status %d", path, status)
	}
	return string(body)
}

// side is one site's bucket, with what its users and its lifecycle rules have done.
type side struct {
	*site
	name, bucket string
	kept         map[string]string // the keys of the entries that nobody has deleted, by ID
	expiries     map[string]bool   // IDs of markers
}

// history is a random life of two sites.
type history struct {
	*link
	random   *rand.Rand
	main, dr *side
	want     map[string]string // what each key served after a user's last change
	purged   map[string]bool   // keys of which a user has deleted an entry by its ID
	steps    []string

	// archive is nil if main's rule copies markers. Otherwise it has what dr served for each key when it
	// was last seen, followed by main's writes since.
	archive map[string][]archived
}

type archived struct {
	id, body string
	removed  bool // perhaps before it was copied
}

var (
	historyKeys = []string{"a", "b", "c", "d", "e", "g"} // no key is a prefix of another
	// There are few bodies, because writes of equal bytes are usual after a failover.
	historyBodies = []string{"x", "y", "z"}
)

func TestBothSitesServeTheSameWheneverAWaitSucceeds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	main, dr := r.startDestination(smallLog, "OBJ_LIFECYCLE_INTERVAL=1s"), r.startDestination("OBJ_LIFECYCLE_INTERVAL=1s")
	r.admin(dr, "target", "add", "main", "--s3", main.URL, "--key-file", main.keyFile, "--ca-file", r.cert.File)
	for seed := range uint64(testcluster.SoakSize(2, 36)) {
		r.subtest(fmt.Sprint("seed ", seed), func(r *rig) {
			r.Parallel()
			l := r.newLink(main, dr)
			h := &history{link: l, random: rand.New(rand.NewPCG(seed, 0)), want: map[string]string{}, purged: map[string]bool{},
				main: &side{main, "main", l.bucket, map[string]string{}, map[string]bool{}},
				dr:   &side{dr, "dr", l.replica, map[string]string{}, map[string]bool{}}}
			r.Cleanup(func() {
				if r.Failed() {
					r.Log(strings.Join(h.steps, "; "))
				}
			})
			document := rule(l.arn, l.replica, "")
			if seed%3 == 1 {
				document, h.archive = withoutMarkers(document), map[string][]archived{}
			}
			l.Set(main.Server, l.bucket, "replication", document)
			h.work()
			phases := []func(){h.work, h.outage, h.expiry, h.failOverAndBack, h.returnEarly}
			for range testcluster.SoakSize(1, 2) {
				for _, i := range h.random.Perm(len(phases)) {
					phases[i]()
				}
			}
		})
	}
}

func (h *history) note(words ...string) { h.steps = append(h.steps, strings.Join(words, " ")) }

// change makes n random changes, and returns their keys.
func (h *history) change(s *side, n int, keys []string) (changed []string) {
	for range n {
		key := keys[h.random.IntN(len(keys))]
		versions := h.versions(s.site, s.bucket, key)
		switch choice := h.random.IntN(10); {
		case choice < 4 || versions == nil:
			h.write(s, key, h.anyBody())
		case choice < 6:
			h.delete(s, key)
		default: // an undelete or a rollback
			h.purge(s, key, versions[0].VersionID)
		}
		changed = append(changed, key)
	}
	return changed
}

func (h *history) anyBody() string { return historyBodies[h.random.IntN(len(historyBodies))] }

func (h *history) get(s *side, key string) string { return h.served(s.site, s.bucket+"/"+key) }

func (h *history) write(s *side, key, body string) {
	h.note(s.name, "writes", key, body)
	id := strings.TrimPrefix(h.Put(s.Server, s.bucket+"/"+key, body), "versionId=")
	s.kept[id] = key
	if h.archive != nil && s == h.main {
		h.archive[key] = append(h.archive[key], archived{id: id, body: body})
	}
	h.expect(s, key)
}

func (h *history) delete(s *side, key string) {
	h.note(s.name, "deletes", key)
	h.Remove(s.Server, s.bucket+"/"+key, "")
	h.expect(s, key)
}

func (h *history) purge(s *side, key, id string) {
	h.note(s.name, "removes the top of", key)
	h.Remove(s.Server, s.bucket+"/"+key, "versionId="+id)
	delete(s.kept, id)
	h.purged[key] = true
	if i := slices.IndexFunc(h.archive[key], func(a archived) bool { return a.id == id }); i >= 0 {
		h.archive[key][i].removed = true
	}
	h.expect(s, key)
}

// expect makes what a site serves now the key's right state.
func (h *history) expect(s *side, key string) {
	h.want[key] = h.get(s, key)
	if h.archive != nil && s == h.dr {
		h.archive[key] = []archived{{body: h.want[key]}}
	}
}

// save is one step of a job. It writes a file, points the manifest at that and at one of the manifest's
// two files, and deletes the other. A step that is repeated writes the same file again.
func (h *history) save(s *side) {
	files := strings.Fields(h.get(s, "manifest"))
	next := "file-000"
	if len(files) > 0 {
		n, err := strconv.Atoi(strings.TrimPrefix(files[0], "file-"))
		h.Check(err)
		next = fmt.Sprintf("file-%03d", n+1)
	}
	h.write(s, next, fileBody(next))
	h.random.Shuffle(len(files), reflect.Swapper(files))
	kept := min(len(files), 1)
	h.write(s, "manifest", strings.Join(append([]string{next}, files[:kept]...), " "))
	for _, file := range files[kept:] {
		h.delete(s, file)
	}
}

func fileBody(file string) string { return historyBodies[int(file[len(file)-1])%len(historyBodies)] }

func (h *history) checkManifest(s *side) {
	files := strings.Fields(h.get(s, "manifest"))
	if len(files) == 0 {
		h.Fatalf("%s has no manifest", s.name)
	}
	for _, file := range files {
		if h.get(s, file) != fileBody(file) {
			h.Fatalf("the manifest at %s names %s\nmain: %s\ndr: %s", s.name, file, h.spell(h.main, file), h.spell(h.dr, file))
		}
	}
}

func (h *history) work() {
	h.save(h.main)
	h.change(h.main, 12, historyKeys)
	h.settle()
}

func (h *history) outage() {
	h.note("outage")
	h.inject(unreachable)
	h.change(h.main, 8, historyKeys)
	if h.random.IntN(2) == 0 {
		h.note("gap")
		h.overflow()
	}
	h.change(h.main, 2, historyKeys)
	h.save(h.main)
	h.inject(healthy)
	h.settle()
}

// expiry lets a lifecycle rule of each site expire one key.
func (h *history) expiry() {
	for _, s := range []*side{h.main, h.dr} {
		key := historyKeys[h.random.IntN(len(historyKeys))]
		if h.served(s.site, s.bucket+"/"+key) == "" {
			continue
		}
		h.note(s.name, "expires", key)
		h.Set(s.Server, s.bucket, "lifecycle", "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>"+key+
			"</Prefix></Filter><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>")
		h.await(s.site, "the expiry", func() bool { return h.served(s.site, s.bucket+"/"+key) == "" })
		h.Remove(s.Server, s.bucket, "lifecycle")
		s.expiries[h.versions(s.site, s.bucket, key)[0].VersionID] = true
		h.settle()
	}
}

// failOverAndBack follows the manual, in which the live site sends first.
func (h *history) failOverAndBack() {
	h.note("failover")
	h.control("pause") // like the loss of the site, this ends what its leader had in memory
	h.change(h.main, 6, historyKeys)
	for range 1 + h.random.IntN(3) {
		h.save(h.main)
	}
	reused := fmt.Sprint("r", len(h.steps), "-")
	h.write(h.main, reused, h.anyBody())
	h.goLive()
	h.write(h.dr, reused, h.anyBody())
	h.delete(h.dr, reused)
	h.change(h.dr, 8, historyKeys)
	for range h.random.IntN(3) {
		h.save(h.dr)
	}
	h.failBack()
}

// returnEarly lets main send before it is shut out. That must not harm what dr's users have written.
func (h *history) returnEarly() {
	h.note("failover")
	h.control("pause")
	stranded := h.change(h.main, 10, historyKeys[:3])
	h.goLive()
	written := map[string]string{}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(stranded))) {
		written[key] = h.anyBody()
		h.write(h.dr, key, written[key])
	}
	h.note("main returns")
	h.control("resume")
	h.arrives(h.main.site, h.bucket)
	h.serves(written)
	h.failBack()
}

// ownState reports whether dr's users have a state of the key that a failback must keep.
func (h *history) ownState(key string) bool {
	return h.versions(h.dr.site, h.dr.bucket, key) != nil && !h.expired(h.dr, key)
}

// goLive makes dr's state the right one, whatever main has not sent.
func (h *history) goLive() {
	for key := range h.want {
		if h.ownState(key) {
			h.expect(h.dr, key)
		}
	}
}

func (h *history) failBack() {
	h.note("failback")
	h.inject(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		http.Error(w, "<Error><Code>InvalidAccessKeyId</Code></Error>", http.StatusForbidden)
	})
	h.control("resume")
	h.Set(h.dr.Server, h.replica, "replication", rule("main", h.bucket, ""))
	h.copyBack()
	h.change(h.dr, 4, historyKeys)
	h.save(h.dr)
	h.copyBack()
	for key := range h.want {
		if !h.ownState(key) {
			h.want[key] = h.get(h.main, key)
			if h.archive != nil { // dr may get any version that only main has
				h.archive[key] = nil
			}
		}
	}
	h.note("back at main")
	h.inject(healthy)
	h.arrives(h.main.site, h.bucket)
	h.check(h.ownKeys()) // before any resolve at main could hide the harm
	h.settle()
	h.wait(h.dr.site, h.replica, arrived) // so that no echo is on its way while users change the key again
	h.Remove(h.dr.Server, h.replica, "replication")
	h.check(slices.Collect(maps.Keys(h.want)))
}

// copyBack lets dr win, and then compares both sites.
func (h *history) copyBack() {
	h.note("wait at dr")
	if !h.arrives(h.dr.site, h.replica) {
		h.resolve(h.dr, h.main)
	}
	h.check(h.ownKeys())
}

func (h *history) ownKeys() []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(h.want)), func(key string) bool { return !h.ownState(key) })
}

// resolve lets the site that has the clients win.
func (h *history) resolve(from, to *side) {
	for _, f := range h.failures(from.site, from.bucket) {
		h.note("conflict of", f.Key)
		// At main, only a deletion by ID that is not followed leaves one, if it concerns dr's own write.
		if from == h.main && (!slices.Contains(h.steps, "failover") || !h.purged[f.Key]) {
			h.Fatalf("main has the conflict %+v\nmain: %s\ndr: %s", f, h.spell(h.main, f.Key), h.spell(h.dr, f.Key))
		}
		if from == h.main && h.archive != nil {
			h.archive[f.Key] = nil
		}
		if strings.Contains(f.Error, "delete it at the destination") {
			h.Remove(to.Server, to.bucket+"/"+f.Key, "")
		}
	}
	h.admin(from.site, "replication", "resolve", from.bucket, "--sender-wins")
	h.wait(from.site, from.bucket, arrived)
}

// settle waits at main, and then compares both sites.
func (h *history) settle() {
	h.note("wait at main")
	if !h.arrives(h.main.site, h.bucket) {
		h.resolve(h.main, h.dr)
	}
	h.check(slices.Collect(maps.Keys(h.want)))
	for key := range h.archive {
		h.archive[key] = []archived{{body: h.get(h.dr, key)}}
		if h.versions(h.dr.site, h.dr.bucket, key) != nil {
			continue
		}
		// dr's users have deleted every copy. Any later walk may send main's versions again.
		for _, entry := range h.spell(h.main, key) {
			h.archive[key] = append(h.archive[key], archived{body: strings.TrimPrefix(entry, "copy:"), removed: true})
		}
	}
}

// mayServe reports whether a site may serve a body for a key, or nothing.
func (h *history) mayServe(s *side, key, body string) bool {
	if h.archive == nil || s == h.main {
		// main's expiry may have been copied. What a user has uncovered may be dr's expiry.
		return body == h.want[key] || h.expired(h.main, key) || (h.expired(h.dr, key) && (s == h.dr || h.want[key] == ""))
	}
	for _, a := range slices.Backward(h.archive[key]) {
		if a.body == body || !a.removed {
			return a.body == body || h.expired(h.dr, key)
		}
	}
	return body == "" || h.archive[key] == nil
}

func (h *history) expired(s *side, key string) bool {
	versions := h.versions(s.site, s.bucket, key)
	return versions != nil && s.expiries[versions[0].VersionID]
}

func (h *history) check(keys []string) {
	for _, s := range []*side{h.main, h.dr} {
		h.checkManifest(s)
		for _, key := range keys {
			if got := h.get(s, key); !h.mayServe(s, key, got) {
				h.Fatalf("%s serves %q for %s, want %q\nmain: %s\ndr: %s", s.name, got, key, h.want[key], h.spell(h.main, key), h.spell(h.dr, key))
			}
		}
		lost := maps.Clone(s.kept)
		for _, v := range h.versions(s.site, s.bucket, "") {
			delete(lost, v.VersionID)
			s.kept[v.VersionID] = v.Key
		}
		if len(lost) > 0 {
			h.Fatalf("%s has lost %v", s.name, lost)
		}
	}
}

func (h *history) spell(s *side, key string) (entries []string) {
	for _, v := range slices.Backward(h.versions(s.site, s.bucket, key)) {
		entries = append(entries, h.spellEntry(s, v))
	}
	return entries
}

func (h *history) spellEntry(s *side, v minio.ObjectInfo) string {
	if v.IsDeleteMarker {
		return map[bool]string{false: "marker", true: "expiry"}[s.expiries[v.VersionID]]
	}
	header, body := h.Call(s.Server, http.MethodGet, s.bucket+"/"+v.Key, "versionId="+v.VersionID, "")
	if header.Get("X-Amz-Meta-Objstore-Source") != "" {
		return "copy:" + string(body)
	}
	return string(body)
}
