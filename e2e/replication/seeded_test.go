package replication

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/patience"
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
	steps    []string
}

var historyKeys = []string{"a", "b", "c", "d", "e", "f"}

func TestBothSitesServeTheSameWheneverAWaitSucceeds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	main, dr := r.startDestination(smallLog, "OBJ_LIFECYCLE_INTERVAL=1s"), r.startDestination("OBJ_LIFECYCLE_INTERVAL=1s")
	r.admin(dr, "target", "add", "main", "--s3", main.URL, "--key-file", main.keyFile, "--ca-file", r.cert.File)
	for seed := range uint64(testcluster.SoakSize(1, 24)) {
		r.subtest(fmt.Sprint("seed ", seed), func(r *rig) {
			r.Parallel()
			l := r.newLink(main, dr)
			h := &history{link: l, random: rand.New(rand.NewPCG(seed, 0)), want: map[string]string{},
				main: &side{main, "main", l.bucket, map[string]string{}, map[string]bool{}},
				dr:   &side{dr, "dr", l.replica, map[string]string{}, map[string]bool{}}}
			r.Cleanup(func() {
				if r.Failed() {
					r.Log(strings.Join(h.steps, "; "))
				}
			})
			l.start()
			h.work()
			phases := []func(){h.work, h.outage, h.expiry, h.failOverAndBack}
			for range testcluster.SoakSize(1, 3) {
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
		path, versions := s.bucket+"/"+key, h.versions(s.site, s.bucket, key)
		switch choice := h.random.IntN(10); {
		case choice < 4 || versions == nil:
			body := fmt.Sprint(len(h.steps))
			h.note(s.name, "writes", key, body)
			s.kept[strings.TrimPrefix(h.Put(s.Server, path, body), "versionId=")] = key
		case choice < 6:
			h.note(s.name, "deletes", key)
			h.Remove(s.Server, path, "")
		default: // an undelete or a rollback
			h.note(s.name, "removes the top of", key)
			h.Remove(s.Server, path, "versionId="+versions[0].VersionID)
			delete(s.kept, versions[0].VersionID)
		}
		h.want[key] = h.served(s.site, path)
		changed = append(changed, key)
	}
	return changed
}

func (h *history) work() {
	h.change(h.main, 12, historyKeys)
	h.settle(h.main, h.dr)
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
	h.inject(healthy)
	h.settle(h.main, h.dr)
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
		h.settle(h.main, h.dr)
	}
}

// failOverAndBack follows the manual. Of the keys that both sites change, dr's state must win.
func (h *history) failOverAndBack() {
	h.note("failover")
	h.control("pause") // like the loss of the site, this ends what its leader had in memory
	refusal := fmt.Sprint("disabled at step ", len(h.steps))
	h.inject(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		http.Error(w, "<Error><Code>InvalidAccessKeyId</Code><Message>"+refusal+"</Message></Error>", http.StatusForbidden)
	})
	stranded := h.change(h.main, 4, historyKeys)
	reused := fmt.Sprint("r", len(h.steps))
	h.put(reused, "stranded")
	h.Put(h.dr.Server, h.replica+"/"+reused, "written again")
	h.Remove(h.dr.Server, h.replica+"/"+reused, "")
	h.want[reused] = ""
	for _, key := range h.change(h.dr, 8, historyKeys) {
		if slices.Contains(stranded, key) { // the changes at dr may have left no trace
			h.note("dr rewrites", key)
			h.want[key] = fmt.Sprint(len(h.steps))
			h.Put(h.dr.Server, h.replica+"/"+key, h.want[key])
		}
	}
	h.note("failback")
	h.control("resume")
	h.await(h.from, "main to be refused", func() bool { return strings.Contains(h.backlog().LastError, refusal) })
	h.inject(healthy)
	h.arrives(h.main)
	h.Set(h.dr.Server, h.replica, "replication", rule("main", h.bucket, ""))
	h.settle(h.dr, h.main)
	h.change(h.dr, 4, historyKeys)
	h.settle(h.dr, h.main)
	h.Remove(h.dr.Server, h.replica, "replication")
	h.note("back at main")
	h.settle(h.main, h.dr)
}

// arrives waits, and reports whether that ended without conflicts.
func (h *history) arrives(s *side) bool {
	out, err := h.adminCommand(s.site, "replication", "wait", s.bucket, "--timeout", patience.Limit.String()).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != blocked) {
		h.Fatalf("wait at %s: %v\n%s", s.name, err, out)
	}
	return err == nil
}

// settle lets the site that has the clients win, and then compares both.
func (h *history) settle(from, to *side) {
	h.note("wait at", from.name)
	if !h.arrives(from) {
		if !slices.Contains(h.steps, "failover") {
			h.Fatalf("only main has changed, but there are conflicts: %+v", h.failures(from.site, from.bucket))
		}
		for _, f := range h.failures(from.site, from.bucket) {
			h.note("conflict of", f.Key)
			if strings.Contains(f.Error, "delete it at the destination") {
				h.Remove(to.Server, to.bucket+"/"+f.Key, "")
			}
		}
		h.admin(from.site, "replication", "resolve", from.bucket, "--sender-wins")
		h.wait(from.site, from.bucket, arrived)
	}
	h.check()
	h.arrives(h.main) // so that no echo is on its way while users change the key again
}

func (h *history) expired(s *side, key string) bool {
	versions := h.versions(s.site, s.bucket, key)
	return versions != nil && s.expiries[versions[0].VersionID]
}

func (h *history) check() {
	for _, s := range []*side{h.main, h.dr} {
		for key, want := range h.want {
			got := h.served(s.site, s.bucket+"/"+key)
			// main's expiry may have been copied. What a user has uncovered may be dr's expiry.
			if got != want && !h.expired(h.main, key) && (!h.expired(h.dr, key) || (s == h.main && want != "")) {
				h.Fatalf("%s serves %q for %s, want %q\nmain: %s\ndr: %s", s.name, got, key, want, h.spell(h.main, key), h.spell(h.dr, key))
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
