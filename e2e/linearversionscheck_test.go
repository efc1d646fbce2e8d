package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

// versionKind is an operation on a key in a versioned bucket.
type versionKind string

const (
	versionPut         versionKind = "put"
	versionPutIfAbsent versionKind = "put if absent"
	versionPutIfMatch  versionKind = "put if match"
	versionDelete      versionKind = "delete"
	versionDeleteByID  versionKind = "delete by ID"
	versionGet         versionKind = "get"
	versionGetByID     versionKind = "get by ID"
	versionList        versionKind = "list"
	versionEnable      versionKind = "enable"
	versionSuspend     versionKind = "suspend"
)

func (k versionKind) puts() bool {
	return k == versionPut || k == versionPutIfAbsent || k == versionPutIfMatch
}

func (k versionKind) reads() bool { return k == versionGet || k == versionGetByID || k == versionList }

const (
	nullVersion    = "null"
	unknownVersion = "?" // the ID of a write without an answer, until a read reveals it
)

// objectVersion is a version, or a delete marker if it has no ETag.
type objectVersion struct{ id, etag string }

type versionIn struct {
	kind   versionKind
	etag   string        // that a put writes
	target objectVersion // the ID that the request names, or the ETag of its If-Match
}

// versionOut is a response. Its status is 0 if the outcome is unknown.
type versionOut struct {
	status int
	objectVersion
	marker   bool            // x-amz-delete-marker
	versions []objectVersion // of a listing
}

// keyVersions is the state of the sequential model. Steps never change its slice.
type keyVersions struct {
	suspended bool
	versions  []objectVersion // newest first
}

func versionModel(history []porcupine.Operation) porcupine.Model {
	issued := map[string]int{nullVersion: 1} // IDs that answered writes returned
	for _, op := range history {
		in, out := op.Input.(versionIn), op.Output.(versionOut)
		if (in.kind.puts() && out.status == http.StatusOK) || (in.kind == versionDelete && out.status != 0) {
			issued[out.id]++
		}
	}
	return porcupine.Model{
		Init: func() any { return keyVersions{} },
		Step: func(state, in, out any) (bool, any) {
			s, step := state.(keyVersions), (*keyVersions).write
			if in.(versionIn).kind.reads() {
				step = (*keyVersions).read
			}
			ok := step(&s, in.(versionIn), out.(versionOut), issued)
			return ok, s
		},
		Equal: func(a, b any) bool {
			return a.(keyVersions).suspended == b.(keyVersions).suspended && slices.Equal(a.(keyVersions).versions, b.(keyVersions).versions)
		},
	}
}

func (s *keyVersions) find(id string) int {
	return slices.IndexFunc(s.versions, func(v objectVersion) bool { return v.id == id })
}

func (s *keyVersions) remove(id string) {
	if i := s.find(id); i >= 0 {
		s.versions = slices.Concat(s.versions[:i], s.versions[i+1:])
	}
}

// shows reports whether the version at position i is the one that a read saw. It learns the version's ID if that was unknown.
func (s *keyVersions) shows(i int, seen objectVersion, issued map[string]int) bool {
	if s.versions[i].id == unknownVersion && issued[seen.id] == 0 && s.find(seen.id) < 0 {
		s.versions = slices.Clone(s.versions)
		s.versions[i].id = seen.id
	}
	return s.versions[i] == seen
}

func (s *keyVersions) read(in versionIn, out versionOut, issued map[string]int) bool {
	if in.kind == versionList {
		ok := out.status == http.StatusOK && len(out.versions) == len(s.versions)
		for i := 0; ok && i < len(s.versions); i++ {
			ok = s.shows(i, out.versions[i], issued)
		}
		return ok
	}
	i, markerStatus := min(0, len(s.versions)-1), http.StatusNotFound
	if in.kind == versionGetByID {
		i, markerStatus = s.find(in.target.id), http.StatusMethodNotAllowed
	}
	switch {
	case i < 0:
		return out.status == http.StatusNotFound && !out.marker
	case s.versions[i].etag == "":
		return out.status == markerStatus && out.marker && s.shows(i, out.objectVersion, issued)
	}
	return out.status == http.StatusOK && s.shows(i, out.objectVersion, issued)
}

// write applies a write. One with an unknown outcome has the effect that it would have had, and may stand at the very end.
func (s *keyVersions) write(in versionIn, out versionOut, issued map[string]int) bool {
	answered := func(status int) bool { return out.status == 0 || out.status == status }
	current, success := "", http.StatusOK
	if len(s.versions) > 0 {
		current = s.versions[0].etag
	}
	switch {
	case in.kind == versionEnable || in.kind == versionSuspend:
		s.suspended = in.kind == versionSuspend
		return answered(http.StatusOK)
	case in.kind == versionDeleteByID:
		i := s.find(in.target.id)
		marker := i >= 0 && s.versions[i].etag == ""
		s.remove(in.target.id)
		return out.status == 0 || (out.status == http.StatusNoContent && out.marker == marker)
	case in.kind == versionPutIfMatch && current == "":
		return answered(http.StatusNotFound)
	case in.kind == versionPutIfMatch && current != in.target.etag, in.kind == versionPutIfAbsent && current != "":
		return answered(http.StatusPreconditionFailed)
	case in.kind == versionDelete:
		success = http.StatusNoContent
	}
	added := objectVersion{unknownVersion, in.etag}
	if s.suspended {
		s.remove(nullVersion)
		added.id = nullVersion
	} else if out.id != nullVersion && issued[out.id] == 1 {
		added.id = out.id
	}
	s.versions = slices.Concat([]objectVersion{added}, s.versions)
	return out.status == 0 || (out.status == success && out.objectVersion == added && out.marker == (in.kind == versionDelete))
}

func describeVersionOps(ops []porcupine.Operation) string {
	var b strings.Builder
	for _, op := range slices.SortedFunc(slices.Values(ops), func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) }) {
		fmt.Fprintf(&b, "%d to %d: %v: %v\n", op.Call, op.Return, op.Input, op.Output)
	}
	return b.String()
}

// Each case is a sequence of operations that do not overlap. The version with ID "A" has ETag "a", and "M" is a delete marker.
func TestTheVersionCheckerSeesWhatIsWrong(t *testing.T) {
	t.Parallel()
	type ops = []porcupine.Operation
	op := func(in versionIn, out versionOut) porcupine.Operation {
		return porcupine.Operation{Input: in, Output: out}
	}
	a := objectVersion{"A", "a"}
	b := objectVersion{"B", "b"}
	m := objectVersion{"M", ""}
	nullA := objectVersion{nullVersion, "a"}
	nullB := objectVersion{nullVersion, "b"}
	answer := func(status int, v objectVersion) versionOut {
		return versionOut{status: status, objectVersion: v, marker: v == m}
	}
	put := func(v objectVersion) porcupine.Operation {
		return op(versionIn{kind: versionPut, etag: v.etag}, answer(200, v))
	}
	remove := func(v objectVersion) porcupine.Operation {
		return op(versionIn{kind: versionDeleteByID, target: v}, answer(204, v))
	}
	get := func(status int, v objectVersion) porcupine.Operation {
		return op(versionIn{kind: versionGet}, answer(status, v))
	}
	byID := func(status int, v objectVersion) porcupine.Operation {
		return op(versionIn{kind: versionGetByID, target: v}, answer(status, v))
	}
	list := func(v ...objectVersion) porcupine.Operation {
		return op(versionIn{kind: versionList}, versionOut{status: 200, versions: v})
	}
	mark, suspend := op(versionIn{kind: versionDelete}, answer(204, m)), op(versionIn{kind: versionSuspend}, versionOut{status: 200})
	unknownPut, unknownMark := op(versionIn{kind: versionPut, etag: "b"}, versionOut{}), op(versionIn{kind: versionDelete}, versionOut{})
	ifAbsent := op(versionIn{kind: versionPutIfAbsent, etag: "b"}, answer(200, b))
	for want, cases := range map[bool]map[string]ops{
		true: {
			"versions in order":                  {put(a), put(b), mark, list(m, b, a), byID(200, a), byID(405, m), get(404, m)},
			"a removed marker":                   {put(a), mark, remove(m), get(200, a)},
			"a create over a marker":             {put(a), mark, ifAbsent},
			"an unknown put that shows late":     {unknownPut, put(a), list(a), list(b, a), remove(b), get(200, a)},
			"an unknown delete that shows":       {put(a), unknownMark, list(m, a), remove(m), list(a)},
			"a replaced null version":            {put(b), suspend, put(nullA), put(nullB), list(nullB, b)},
			"an unknown put that never happened": {unknownPut, list()},
		},
		false: {
			"a lost version":                  {put(a), put(b), list(b)},
			"an unreadable version":           {put(a), put(b), byID(404, a)},
			"reordered versions":              {put(a), put(b), list(a, b)},
			"a stale current version":         {put(a), put(b), get(200, a)},
			"a version that returns":          {put(a), remove(a), byID(200, a)},
			"a delete that removes":           {put(a), mark, list(m)},
			"a read through a marker":         {put(a), mark, get(200, a)},
			"no promotion":                    {put(a), put(b), remove(b), get(404, objectVersion{})},
			"a create over a version":         {put(a), ifAbsent},
			"a match on a noncurrent version": {put(a), mark, op(versionIn{kind: versionPutIfMatch, etag: "b", target: a}, answer(200, b))},
			"an ID that is issued twice":      {put(a), put(objectVersion{"A", "b"})},
			"an unknown put applied twice":    {unknownPut, list(objectVersion{"C", "b"}, b)},
			"an unknown put that changes ID":  {unknownPut, list(b), list(objectVersion{"C", "b"})},
			"a marker that returns":           {unknownMark, mark, remove(m), list(m)},
			"an ID while suspended":           {suspend, put(a)},
			"a null version while enabled":    {put(nullA)},
			"two null versions":               {suspend, put(nullA), put(nullB), list(nullB, nullA)},
		},
	} {
		for name, history := range cases {
			for i := range history {
				history[i].Call, history[i].Return = int64(2*i), int64(2*i+1)
				if history[i].Output.(versionOut).status == 0 {
					history[i].Return = outcomeUnknown
				}
			}
			if got := porcupine.CheckOperations(versionModel(history), history); got != want {
				t.Errorf("%s: linearizable %v, expected %v", name, got, want)
			}
		}
	}
}
