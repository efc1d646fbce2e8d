package e2e

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"objstore/internal/base/retry"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testwait"
)

const (
	versionClients = 6
	// The search grows with the factorial of a key's unknown outcomes, so writers move to a new key after a few.
	maxUnknownPerKey = 2
	maxWritesPerKey  = 100 // so that one page lists all its versions
	switchPace       = time.Second

	enabledBucket  = "versions-enabled"
	switchedBucket = "versions-switched" // its versioning is suspended and enabled in turn
)

// versionedKey is the history of one key.
type versionedKey struct {
	bucket, name    string
	ops             []porcupine.Operation
	writes, unknown int
	seen            []objectVersion // lately, for requests to refer to
}

// versionHistory runs clients on versioned buckets and records what they see.
type versionHistory struct {
	t         *testing.T
	rc        *rawClient
	endpoints []string
	began     time.Time

	mu       sync.Mutex // also guards the keys' fields, except their names
	keys     map[string][]*versionedKey
	switches []porcupine.Operation
	count    map[string]int
}

func versioningXML(status string) []byte {
	return []byte("<VersioningConfiguration><Status>" + status + "</Status></VersioningConfiguration>")
}

// startVersionClients runs the clients in wg until ctx ends.
func startVersionClients(ctx context.Context, t *testing.T, wg *sync.WaitGroup, rc *rawClient, endpoints []string, seed uint64) *versionHistory {
	h := &versionHistory{t: t, rc: rc, endpoints: endpoints, began: time.Now(), keys: map[string][]*versionedKey{}, count: map[string]int{}}
	for _, bucket := range []string{enabledBucket, switchedBucket} {
		makeRawBucket(t, rc, endpoints[0], bucket)
		testwait.Await(t, "versioning", func() error {
			if out := h.switchTo(endpoints[0], bucket, versionEnable); out.status != http.StatusOK {
				return fmt.Errorf("status %d", out.status)
			}
			return nil
		})
	}
	for id := range versionClients {
		rnd := rand.New(rand.NewPCG(seed, uint64(1000+id)))
		wg.Go(func() {
			for n := 0; retry.Pause(ctx, linearPace); n++ {
				h.one(rnd, endpoints[id%len(endpoints)], marked(fmt.Sprint(id, "-", n), n%2 == 0))
			}
		})
	}
	wg.Go(func() {
		for n, unknown := 0, 0; unknown < maxUnknownPerKey && retry.Pause(ctx, switchPace); n++ {
			out := h.switchTo(endpoints[n/2%len(endpoints)], switchedBucket, []versionKind{versionSuspend, versionEnable}[n%2])
			if out.status == 0 {
				unknown++
			}
		}
	})
	return h
}

const statusNotSent = -1

// send makes one attempt at a request. The status is 0 if its outcome is unknown.
func (h *versionHistory) send(in versionIn, do func() (rawAnswer, error)) (porcupine.Operation, rawAnswer) {
	op := porcupine.Operation{Input: in, Call: int64(time.Since(h.began))}
	a, err := do()
	op.Return = int64(time.Since(h.began))
	switch {
	case errors.Is(err, errNotSent):
		a = rawAnswer{status: statusNotSent}
	case err != nil || a.status >= http.StatusInternalServerError:
		a, op.Return = rawAnswer{}, outcomeUnknown
	}
	return op, a
}

func (h *versionHistory) switchTo(endpoint, bucket string, kind versionKind) versionOut {
	body := versioningXML(map[versionKind]string{versionEnable: "Enabled", versionSuspend: "Suspended"}[kind])
	op, a := h.send(versionIn{kind: kind}, func() (rawAnswer, error) {
		return h.rc.do(context.Background(), endpoint, http.MethodPut, bucket, "", "versioning=", body)
	})
	out := versionOut{status: a.status}
	h.mu.Lock()
	defer h.mu.Unlock()
	op.Output = out
	if bucket == switchedBucket && a.status != statusNotSent {
		h.switches = append(h.switches, op)
	}
	return out
}

// choose draws a key and an operation. Some reads go to keys that are no longer written.
func (h *versionHistory) choose(rnd *rand.Rand) (*versionedKey, versionIn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	bucket := []string{enabledBucket, switchedBucket}[rnd.IntN(2)]
	keys := h.keys[bucket]
	if n := len(keys); n == 0 || keys[n-1].unknown >= maxUnknownPerKey || keys[n-1].writes >= maxWritesPerKey {
		keys = append(keys, &versionedKey{bucket: bucket, name: fmt.Sprintf("key-%06d", n)})
		h.keys[bucket] = keys
	}
	kinds := []versionKind{versionPut, versionPut, versionPut, versionPutIfAbsent, versionPutIfMatch, versionDelete, versionDeleteByID,
		versionDeleteByID, versionDeleteByID, versionGet, versionGet, versionGetByID, versionGetByID, versionList, versionList}
	k, in := keys[len(keys)-1], versionIn{kind: kinds[rnd.IntN(len(kinds))]}
	if !in.kind.reads() {
		k.writes++
	} else if rnd.IntN(4) == 0 {
		k = keys[rnd.IntN(len(keys))]
	}
	in.target = objectVersion{id: nullVersion}
	if len(k.seen) > 0 {
		in.target = k.seen[rnd.IntN(len(k.seen))]
	}
	in.target.etag = cmp.Or(in.target.etag, rawETag(nil)) // an ETag that no body has
	return k, in
}

func (h *versionHistory) one(rnd *rand.Rand, endpoint, name string) {
	k, in := h.choose(rnd)
	var body []byte
	if in.kind.puts() {
		body = rawBody(name, []int{200, 200, 20 << 10}[rnd.IntN(3)])
		in.etag = rawETag(body)
	}
	h.do(endpoint, k, in, body)
}

// do performs and records one operation, and reports whether it was answered.
func (h *versionHistory) do(endpoint string, k *versionedKey, in versionIn, body []byte) bool {
	method := http.MethodGet
	key := k.name
	query := ""
	header := []string{}
	switch in.kind {
	case versionPutIfAbsent:
		header = []string{"If-None-Match", "*"}
	case versionPutIfMatch:
		header = []string{"If-Match", `"` + in.target.etag + `"`}
	case versionGetByID, versionDeleteByID:
		query = "versionId=" + sigv4.EscapeQuery(in.target.id)
	case versionList:
		key, query = "", "prefix="+k.name+"&versions="
	}
	if in.kind.puts() {
		method, header = http.MethodPut, append(header, encryptionFor(body)...)
	} else if !in.kind.reads() {
		method = http.MethodDelete
	}
	op, a := h.send(in, func() (rawAnswer, error) {
		return h.rc.do(context.Background(), endpoint, method, k.bucket, key, query, body, header...)
	})
	if a.status == statusNotSent || (a.status == 0 && in.kind.reads()) {
		return false
	}
	out, err := readVersionOut(in.kind, a)
	if err != nil {
		h.t.Errorf("%s of %s/%s: %v", in.kind, k.bucket, k.name, err)
	}
	op.Output = out
	h.mu.Lock()
	defer h.mu.Unlock()
	k.ops = append(k.ops, op)
	h.count[fmt.Sprint(in.kind, " ", out.status)]++
	if in.kind == versionPut && out.status == http.StatusOK && out.id == nullVersion {
		h.count["put while suspended"]++
	}
	if isSecret(a.body) {
		h.count[encryptedGet]++
	}
	switch {
	case a.status == 0:
		k.unknown++
	case in.kind == versionList:
		k.seen = slices.Clone(out.versions)
	case in.kind == versionDelete || (in.kind.puts() && a.status == http.StatusOK):
		k.seen = append(k.seen, out.objectVersion)
	}
	return a.status != 0
}

func readVersionOut(kind versionKind, a rawAnswer) (versionOut, error) {
	out := versionOut{status: a.status, marker: a.header.Get("X-Amz-Delete-Marker") == "true",
		objectVersion: objectVersion{id: cmp.Or(a.header.Get("X-Amz-Version-Id"), nullVersion), etag: a.etag}}
	if a.status != http.StatusOK || !kind.reads() {
		return out, nil
	}
	if kind != versionList {
		if rawETag(a.body) != a.etag {
			return out, fmt.Errorf("the body has MD5 %s and ETag %s", rawETag(a.body), a.etag)
		}
		return out, a.checkEncryption()
	}
	var page struct {
		Elements []struct {
			XMLName  xml.Name
			ID       string `xml:"VersionId"`
			ETag     string
			IsLatest bool
		} `xml:",any"`
	}
	err := xml.Unmarshal(a.body, &page)
	for _, e := range page.Elements {
		if e.ID == "" {
			continue
		}
		if e.IsLatest != (len(out.versions) == 0) || (e.XMLName.Local == "DeleteMarker") != (e.ETag == "") {
			err = fmt.Errorf("entry %d of the listing is %+v", len(out.versions), e)
		}
		out.versions = append(out.versions, objectVersion{e.ID, strings.Trim(e.ETag, `"`)})
	}
	return out, err
}

// lacks returns outcomes without which the history proves little.
func (h *versionHistory) lacks() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc([]string{"put 200", "put while suspended", "put if absent 200", "put if absent 412", "put if match 200", "put if match 412",
		"delete 204", "delete by ID 204", "get 200", "get 404", "get by ID 200", "get by ID 404", "get by ID 405", "list 200", encryptedGet},
		func(what string) bool { return h.count[what] > 0 })
}

// check lists every key once more, and checks its history. The clients must have stopped.
func (h *versionHistory) check() {
	t, began := h.t, time.Now()
	keys := slices.Concat(h.keys[enabledBucket], h.keys[switchedBucket])
	for i, k := range keys {
		testwait.Await(t, "the versions of "+k.name, func() error {
			if !h.do(h.endpoints[i%len(h.endpoints)], k, versionIn{kind: versionList}, nil) {
				return errors.New("no answer")
			}
			return nil
		})
		ops := k.ops
		if k.bucket == switchedBucket {
			ops = slices.Concat(ops, h.switches)
		}
		if result := porcupine.CheckOperationsTimeout(versionModel(ops), ops, linearCheckTimeout); result != porcupine.Ok {
			t.Fatalf("the history of %s/%s is %s:\n%s", k.bucket, k.name, result, describeVersionOps(ops))
		}
	}
	for _, what := range slices.Sorted(maps.Keys(h.count)) {
		t.Logf("%6d × versioned %s", h.count[what], what)
	}
	t.Logf("%d versioned keys and %d switches were checked in %s", len(keys), len(h.switches), time.Since(began).Round(time.Millisecond))
	for _, what := range h.lacks() {
		t.Errorf("the versioned history has no %q", what)
	}
}
