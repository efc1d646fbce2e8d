package migrate

import (
	"encoding/json"
	"net/http"
	"strings"
)

// holds requires an object or a setting at the destination to contain a text.
func (r *rig) holds(path, query, want string) {
	r.Helper()
	if _, got := r.Call(r.new, http.MethodGet, path, query, ""); !strings.Contains(string(got), want) {
		r.Fatalf("%s?%s is %q, want %q", path, query, got, want)
	}
}

// same requires equal histories in both stores.
func (r *rig) same(buckets ...string) {
	r.Helper()
	for _, bucket := range buckets {
		r.HasContents(r.new, bucket, r.Contents(r.old, bucket))
	}
}

func (r *rig) sameChecksum(path, header string) {
	r.Helper()
	want, _ := r.Call(r.old, http.MethodHead, path, "", "", "X-Amz-Checksum-Mode", "ENABLED")
	got, _ := r.Call(r.new, http.MethodHead, path, "", "", "X-Amz-Checksum-Mode", "ENABLED")
	if got.Get(header) == "" || got.Get(header) != want.Get(header) {
		r.Errorf("%s has the checksum %q, want %q", path, got.Get(header), want.Get(header))
	}
}

type counts struct {
	Versions int `json:"copied_versions"`
	Markers  int `json:"copied_markers"`
	Updated  int `json:"updated_versions"`
	Removed  int `json:"removed_versions"`
	Settings int `json:"changed_settings"`
}

// counted is migrate for the figures of the JSON report.
func (r *rig) counted(status int, flags ...string) (c counts) {
	r.Helper()
	r.Check(json.Unmarshal([]byte(r.migrate(status, append(flags, "--json")...)), &c))
	return c
}

// settled requires that another run finds nothing to do.
func (r *rig) settled(status int, flags ...string) {
	r.Helper()
	if c := r.counted(status, flags...); c != (counts{}) {
		r.Fatalf("a repeated run did %+v", c)
	}
}
