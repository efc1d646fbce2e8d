package client

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"objstore/internal/edge/batchget"
)

const goodManifest = `{"results":[{"status":200,"etag":"e","size":9,"length":3},` +
	`{"status":404,"code":"NoSuchKey"},{"status":200,"size":2,"at":64,"length":2}]}`

func threeEntries() *batchget.Request {
	return &batchget.Request{Entries: []batchget.Entry{{Key: "a", IfMatch: "e", Offset: 1, Length: new(int64(3))}, {Key: "b"}, {Key: "c"}}}
}

func framed(manifest, bodies string) io.Reader {
	return bytes.NewReader(append(batchget.Frame([]byte(manifest)), bodies...))
}

func TestAManifestMustMatchTheRequest(t *testing.T) {
	memory := make([]byte, 70)
	for name, change := range map[string][2]string{
		"another position":  {`"at":64`, `"at":65`},
		"a short body":      {`"size":2`, `"size":3`},
		"beyond the buffer": {`"size":2,"at":64,"length":2`, `"size":7,"at":64,"length":7`},
		"another version":   {`"etag":"e"`, `"etag":"f"`},
		"a missing result":  {`{"status":404,"code":"NoSuchKey"},`, ``},
	} {
		_, _, err := readBatch(threeEntries(), Result{}, framed(strings.Replace(goodManifest, change[0], change[1], 1), "abcde"), memory)
		if err == nil || slices.Max(memory) != 0 {
			t.Errorf("%s: %v, and the buffer holds %q", name, err, memory)
		}
	}
	for _, bodies := range []string{"abc", "abcde", "abcdef"} {
		_, _, overHTTP := readBatch(threeEntries(), Result{}, framed(goodManifest, bodies), memory)
		_, _, overRDMA := readBatch(threeEntries(), Result{RDMA: true, Bytes: int64(len(bodies))}, strings.NewReader(goodManifest), memory)
		if good := len(bodies) == 5; (overHTTP == nil) != good || (overRDMA == nil) != good {
			t.Errorf("%d of 5 bytes: %v over HTTP, %v over RDMA", len(bodies), overHTTP, overRDMA)
		}
	}
}

func FuzzBatchResponse(f *testing.F) {
	f.Add(goodManifest, "abcde")
	f.Fuzz(func(t *testing.T, manifest, bodies string) {
		memory, got := make([]byte, 70), ""
		results, _, err := readBatch(threeEntries(), Result{}, framed(manifest, bodies), memory)
		for _, r := range results {
			got += string(memory[r.At : r.At+r.Length])
		}
		if err == nil && got != bodies {
			t.Errorf("the buffer holds %q, expected %q", got, bodies)
		}
	})
}

func manifestOf(result string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"results":[%s]}`, result) }
}

func TestUnknownNeverCountsAsAbsent(t *testing.T) {
	for result, want := range map[string][]bool{
		`{"status":200}`:                             {true},
		`{"status":404,"code":"NoSuchKey"}`:          {false},
		`{"status":404,"code":"NoSuchBucket"}`:       nil,
		`{"status":403,"code":"AccessDenied"}`:       nil,
		`{"status":503,"code":"ServiceUnavailable"}`: nil,
		`{}`: nil,
	} {
		got, err := clientOf(t, Config{HTTPOnly: true}, manifestOf(result)).Exists(t.Context(), "bucket", []string{"key"})
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%s: %v, %v", result, got, err)
		}
	}
}

func TestAStoreWithoutBatchesGivesErrNoBatchesAndIsNotAvoided(t *testing.T) {
	for code, status := range map[string]int{"NotImplemented": 501, "MethodNotAllowed": 405, "MalformedPOSTRequest": 400} {
		c := clientOf(t, Config{HTTPOnly: true}, refuse(status, code))
		if _, err := c.Exists(t.Context(), "bucket", []string{"key"}); !errors.Is(err, ErrNoBatches) || c.Nodes()[0].Avoided {
			t.Errorf("%s: %v, %+v", code, err, c.Nodes())
		}
	}
}
