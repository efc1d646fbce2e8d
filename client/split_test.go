package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

func TestDownloadNeverMixesTwoObjects(t *testing.T) {
	const size = minPiece + 10
	for _, test := range []struct {
		name          string
		replacements  int32
		version       Version
		ignores, done bool
	}{
		{name: "unchanged", done: true},
		{name: "replaced", replacements: maxRestarts, done: true},
		{name: "replaced too often", replacements: maxRestarts + 1},
		{name: "the caller's ETag", replacements: 1, version: Version{ETag: "1"}},
		{name: "If-Match is ignored", replacements: 1, ignores: true},
	} {
		var heads atomic.Int32
		c := clientOf(t, Config{HTTPOnly: true}, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodHead {
				heads.Add(1)
			}
			version := heads.Load()
			if version <= test.replacements && r.Header.Get("Range") == fmt.Sprintf("bytes=%d-%d", minPiece, size-1) {
				version++
			}
			if test.ignores {
				r.Header.Del("If-Match")
			}
			w.Header().Set("ETag", fmt.Sprintf(`"%d"`, version))
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(bytes.Repeat([]byte{byte(version)}, size)))
		})
		b := bufferOf(t, c, size)
		res, err := c.Download(t.Context(), "bucket", "key", test.version, b)
		whole := res.Bytes == size && bytes.Count(b.Bytes(), []byte{byte(test.replacements + 1)}) == size
		if (err == nil) != test.done || whole != test.done {
			t.Errorf("%s: %+v, %v", test.name, res, err)
		}
	}
}

func TestAFailedUploadIsAborted(t *testing.T) {
	var aborted atomic.Bool
	c := clientOf(t, Config{}, func(w http.ResponseWriter, r *http.Request) {
		switch r.Method {
		case http.MethodPost:
			fmt.Fprint(w, "<Result><UploadId>u</UploadId></Result>")
		case http.MethodPut:
			refuse(403, "AccessDenied")(w, r)
		case http.MethodDelete:
			aborted.Store(r.URL.RawQuery == "uploadId=u")
		}
	})
	_, err := c.Upload(t.Context(), "bucket", "key", bufferOf(t, c, minPiece+1), minPiece+1)
	if err == nil || IsOutcomeUnknown(err) || !aborted.Load() {
		t.Errorf("%v; aborted: %t", err, aborted.Load())
	}
}

func TestAPieceThatWasNotRevokedIsReportedAfterAnotherError(t *testing.T) {
	c := clientOf(t, Config{HTTPOnly: true}, succeed)
	_, err := c.inPieces(t.Context(), &Buffer{}, 2*minPiece, minPiece, func(ctx context.Context, i int, _ *Buffer) (Result, error) {
		if i == 1 {
			return Result{}, ErrDeclined
		}
		<-ctx.Done()
		return Result{}, ErrNotRevoked
	})
	if !errors.Is(err, ErrDeclined) || !errors.Is(err, ErrNotRevoked) {
		t.Error(err)
	}
}

func TestPiecesAreValidParts(t *testing.T) {
	c := clientOf(t, Config{HTTPOnly: true}, succeed)
	for _, n := range []int{0, 1, maxParts * maxPiece, maxParts*maxPiece + 1, 5 << 40} {
		if size := c.partBytes(n); size < MinPart || size > MaxBuffer || size*maxParts < n {
			t.Errorf("%d bytes in pieces of %d", n, size)
		}
	}
}

func TestOnlyFastETagsChangeWhereThePartsEnd(t *testing.T) {
	for fast, want := range map[bool]int{false: 64 << 20, true: 16 << 20} {
		if got := clientOf(t, Config{HTTPOnly: true, FastETag: fast}, succeed).partBytes(256 << 20); got != want {
			t.Errorf("FastETag %t: parts of %d bytes, expected %d", fast, got, want)
		}
	}
}
