package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"objstore/client"
)

func TestThePartsOfTerabytesFitTheLimits(t *testing.T) {
	for _, size := range []int64{pieceBytes + 1, pieceBytes * maxParts, pieceBytes*maxParts + 1, 1 << 40, 5e12} {
		cut := partsOf(size)
		offset, n := cut.at(cut.count() - 1)
		if cut.count() > maxParts || cut.step > budgetBytes || n < 1 || offset+n != size {
			t.Errorf("%+v", cut)
		}
	}
}

func TestBuffersAreReusedAndStayWithinTheBudget(t *testing.T) {
	c, err := client.New(client.Config{Endpoint: "127.0.0.1:1", AccessKey: "a", SecretKey: "b", HTTPOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	synctest.Test(t, func(t *testing.T) {
		p := newBuffers(func(n int) (*buffer, error) {
			b, err := c.Alloc(n)
			return &buffer{b, c}, err
		}, 2*minBufferBytes)
		defer p.close()
		got := make(chan *buffer, 3)
		get := func(n int64) {
			b, _ := p.get(t.Context(), n)
			got <- b
		}
		for range 3 {
			go get(1)
		}
		synctest.Wait()
		if len(got) != 2 {
			t.Fatalf("%d buffers are lent", len(got))
		}
		first, second := <-got, <-got
		p.put(first)
		if <-got != first {
			t.Error("the buffer was not reused")
		}
		go get(pieceBytes)
		p.put(first)
		p.put(second)
		p.put(<-got)
		if p.mu.bytes != pieceBytes {
			t.Errorf("%d bytes, expected only the buffer that exceeds the budget", p.mu.bytes)
		}
	})
}

func TestAnOutageEndsTheRunButOneBadObjectDoesNot(t *testing.T) {
	for cause, want := range map[error]int{
		&net.OpError{Op: "dial", Err: io.EOF}: 1,
		io.ErrUnexpectedEOF:                   maxUnserved,
		&client.Error{Status: 507}:            1,
		&client.Error{Status: 503}:            maxUnserved,
		&client.Error{Status: 403}:            2 * maxUnserved,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancelCause(t.Context())
			defer stop(nil)
			r, tried := &run{stop: stop, report: newReport(Options{Errors: io.Discard})}, 0
			for range 2 * maxUnserved {
				r.copyFile(ctx, "file", 1, func(int) (outcome, error) {
					tried++
					return 0, retrying(ctx, func() error { return cause })
				})
			}
			if tried != want {
				t.Errorf("%v: tried %d files, expected %d", cause, tried, want)
			}
		})
	}
}

func TestACopyNeedsTheURLAndTheNodesToBeOneCluster(t *testing.T) {
	var stored atomic.Int32
	nodeOf := func(cluster string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Server", "objstore")
			w.Header().Set("X-Objstore-Cluster", cluster)
			switch {
			case r.Method == http.MethodPut:
				stored.Add(1)
				w.Header().Set("ETag", "e")
			case r.URL.Query().Has("list-type"):
				fmt.Fprint(w, "<ListBucketResult/>")
			case r.URL.Path != "/-/live" && r.URL.Path != "/bucket":
				w.Header().Set("X-Amz-Request-Id", "1")
				w.WriteHeader(http.StatusNotFound)
			}
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	folder, nodes := t.TempDir(), nodeOf("main")+","+nodeOf("main")
	if err := os.WriteFile(filepath.Join(folder, "file"), []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, source := range []string{folder, filepath.Join(folder, "file")} {
		for cluster, refused := range map[string]bool{"main": false, "": false, "dr": true} {
			url := nodeOf(cluster)
			paths, _ := ParsePaths(source, "s3://bucket/")
			_, err := Run(t.Context(), paths, Options{Nodes: nodes, Recursive: source == folder, Concurrency: 1, Errors: io.Discard,
				Client: client.Config{Endpoint: url, AccessKey: "a", SecretKey: "b", HTTPOnly: true}})
			named := err != nil && strings.Contains(err.Error(), url+` is in "dr"`)
			if n := stored.Swap(0); (err != nil) != refused || named != refused || (n == 0) != refused {
				t.Errorf("%s through a URL of the cluster %q: stored %d files, and returned %v", source, cluster, n, err)
			}
		}
	}
}

func TestPiecesThatWereNotStartedAreNoSuccess(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	err := each(ctx, 10, 1, func(context.Context, int) error {
		cancel()
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// Python's pathlib and Go's filepath.Join both turn s3://bucket into s3:/bucket.
func TestAURLWithOneSlashIsNoLocalPath(t *testing.T) {
	for local, refused := range map[string]bool{"s3:/bucket/x": true, "S3:/bucket": true, "./s3:/bucket": false, "s3": false, "s3:notes": false} {
		_, download := ParsePaths("s3://bucket/key", local)
		_, upload := ParsePaths(local, "s3://bucket/key")
		if (download != nil) != refused || (upload != nil) != refused {
			t.Errorf("%q: a download gives %v, and an upload %v", local, download, upload)
		}
	}
}

func TestAnUnavailableStoreIsNotBlamedOnTheCredentials(t *testing.T) {
	for status, advised := range map[int]bool{http.StatusServiceUnavailable: false, http.StatusForbidden: true} {
		text := explainContact(&client.Error{Status: status, Code: "Code", Message: "the cause"}, Paths{}).Error()
		if !strings.Contains(text, "the cause") || strings.Contains(text, "credentials") != advised {
			t.Errorf("status %d: %s", status, text)
		}
	}
}

func FuzzKeysAreLiteralAndStayInside(f *testing.F) {
	for _, key := range []string{"a/b", "../a", "/a", "a//b", ".", "a%41?\n#"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		if p, err := ParsePaths("s3://bucket/"+key, "."); err != nil || p.key != key {
			t.Errorf("%+v, %v", p, err)
		}
		if checkPath(key) == nil && filepath.Join("/dest", key) != "/dest/"+key {
			t.Errorf("%q was accepted", key)
		}
	})
}

func FuzzResponses(f *testing.F) {
	f.Add("<ListBucketResult><EncodingType>url</EncodingType><Contents><Key>p%2Fa</Key></Contents></ListBucketResult>")
	f.Add("<ListBucketResult><Contents><Key>q</Key></Contents></ListBucketResult>")
	f.Add("<Error><Key>&#x1;</Key></Error>")
	f.Add("CRC32:y/Q5Jg==-2")
	f.Fuzz(func(t *testing.T, text string) {
		page, _, _ := parseListing([]byte(text), "p/", "")
		for _, o := range page {
			if !strings.HasPrefix(o.key, "p/") || o.size < 0 {
				t.Errorf("listed %+v", o)
			}
		}
		if _, err := parseUploadResult([]byte(text), "Done"); err == nil && !strings.Contains(text, "Done") {
			t.Error("another document passed as a success")
		}
		if parseChecksum(text).value != nil && strings.Contains(text, "-") {
			t.Error("a composite checksum passed as that of all bytes")
		}
	})
}
