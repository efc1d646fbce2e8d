package copier

import (
	"net/http"
	"slices"

	"objstore/internal/test/stores"
)

func namesOwedVersions(r *rig) {
	owes := func(full, newer bool, ids ...string) {
		r.Helper()
		got, err := r.forward.Sync(r.Context(), Request{Key: "k", Full: full})
		if err == nil || got.OwesNewer != newer || !slices.Equal(got.Owed, ids) {
			r.Errorf("got %+v, %v, expected a failure of %v", got, err, ids)
		}
	}
	tagged := r.a.write("k", "ab")
	r.sync(r.forward, Request{Key: "k"})
	r.a.tag("k", tagged, "new")
	missing := r.a.write("k", "c")
	r.a.write("k", "d")
	r.b.refuse(http.StatusForbidden, "AccessDenied", func(q *http.Request) bool { return !stores.Reads(q) })
	owes(false, false)
	owes(true, true, tagged, missing)
	r.b.refuse(http.StatusForbidden, "AccessDenied", func(q *http.Request) bool { return !stores.Reads(q) && q.URL.Query().Has("tagging") })
	owes(true, false, tagged)
	r.b.has("k", "abcd")
}
