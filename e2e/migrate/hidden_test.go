package migrate

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

func hiddenKeys(r *rig) {
	r.Put(r.old, "hidden", "")
	keys := []string{"a", "a-b", "a/b", "a/b/c", "a/d/e/f", "c/1", "c/2", "c/2/x", "d", "d/e/f/g/h"}
	for _, odd := range []string{"[x", "**", `b\c`, "q?", "a..b", "ü +%", "[1]"} {
		keys = append(keys, odd, odd+"/k", "a/"+odd+"/"+odd)
	}
	for _, key := range keys {
		r.Put(r.old, "hidden/"+key, key)
	}
	r.Put(r.old, "hidden/a/folder/", "")

	for _, refused := range []string{".minio.sys", "hidden"} {
		blind := r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
			if q.URL.Query().Get("volume") == refused {
				w.WriteHeader(http.StatusForbidden)
			} else {
				pass.ServeHTTP(w, q)
			}
		})
		r.Mentions(blind.migrate(1, "--bucket=hidden"), "could not search", "Keep the source")
		r.Mentions(blind.migrate(0, "--bucket=hidden", "--listed-only"), "may be missing")
	}
	if len(r.Contents(r.new, "hidden")) > len(keys) {
		r.Fatal("MinIO hides no key")
	}
	r.migrate(0, "--bucket=hidden")
	copied := r.Contents(r.new, "hidden")
	if missing := slices.DeleteFunc(append(slices.Clone(keys), "a/folder/"),
		func(key string) bool { return copied[key] != "" }); len(missing) > 0 {
		r.Fatalf("not copied: %q", missing)
	}

	r.Check(r.old.EnableVersioning(r.Context(), "hidden"))
	for i := range 2 {
		r.Put(r.old, "hidden/c/2/x", fmt.Sprint(i), "X-Amz-Tagging", fmt.Sprint("n=", i))
		r.Remove(r.old, "hidden/c/2/x", "")
	}
	r.PutParts(r.old, "hidden", "c/2/x", 200_000)
	r.Remove(r.old, "hidden/a/d/e/f", "versionId=null")
	if got, want := r.counted(0, "--bucket=hidden", "--delete"), (counts{Versions: 3, Markers: 2, Removed: 1}); got != want {
		r.Errorf("%+v, want %+v", got, want)
	}

	// Once MinIO lists the history, it is the one that was copied.
	r.Remove(r.old, "hidden/c/2", "versionId=null")
	if got := r.counted(0, "--bucket=hidden", "--delete", "--verify"); got != (counts{Removed: 1}) {
		r.Errorf("%+v, want one removal", got)
	}
	got, want := r.Contents(r.new, "hidden")["c/2/x"], r.Contents(r.old, "hidden")["c/2/x"]
	if got != want || strings.Count(want, "\n") != 6 {
		r.Errorf("the history is\n%swant\n%s", got, want)
	}
}

// An object hides only the keys of its own set, so some of them are both listed and found.
func TestHiddenKeysInTwoErasureSets(t *testing.T) {
	testcluster.Soak(t)
	r := &rig{Rig: stores.New(t)}
	r.old = r.StartMinIO(stores.MinIO{Drives: "{1...8}", Env: []string{"MINIO_CI_CD=1", "MINIO_ERASURE_SET_DRIVE_COUNT=4"}})
	r.cluster, r.new = r.StartCluster()
	hiddenKeys(r)
}
