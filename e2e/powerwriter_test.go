package e2e

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/xml"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"testing"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/test/testwait"
)

// powerWriter writes keys that nobody else writes, one after the other. Its fields belong to run while that runs.
type powerWriter struct {
	id      int
	rnd     *rand.Rand
	rc      *rawClient
	n       int
	keys    map[string]*powerKey
	acks    map[string]int // by kind of write, and how many of all were "encrypted"
	failure error          // of the last write that failed
}

// powerKey is what is known of a key.
type powerKey struct {
	now    *powerVersion // the last acknowledged state
	open   *powerVersion // what a write of unknown outcome would leave; the key is not used again before a check
	upload *powerVersion // the acknowledged parts of an upload that was interrupted before its completion was sent
}

// powerVersion is a body, or none.
type powerVersion struct {
	id       string
	kind     string
	sizes    []int // of the body, or of each part
	deleted  bool
	uploadID string
}

func (v *powerVersion) String() string {
	if v == nil {
		return "nothing"
	}
	return fmt.Sprintf("%s (%s, bytes: %v)", v.id, v.kind, v.sizes)
}

func (v *powerVersion) parts() (parts [][]byte) {
	for i, size := range v.sizes {
		parts = append(parts, rawBody(fmt.Sprint(v.id, ".", i), size))
	}
	return parts
}

func (v *powerVersion) body() []byte { return slices.Concat(v.parts()...) }

func (v *powerVersion) encryption() []string { return encryptionFor([]byte(v.id)) }

func (v *powerVersion) etag() string {
	if v.kind != "multipart" {
		return rawETag(v.body())
	}
	var sums []byte
	for _, part := range v.parts() {
		sum := md5.Sum(part)
		sums = append(sums, sum[:]...)
	}
	return fmt.Sprintf("%s-%d", rawETag(sums), len(v.sizes))
}

// run writes until ctx ends, and signals each acknowledgement while acked has room.
func (w *powerWriter) run(ctx context.Context, endpoints []string, acked chan<- struct{}) {
	if w.acks == nil {
		w.acks = map[string]int{}
	}
	for ctx.Err() == nil {
		key := fmt.Sprintf("w%d/%d", w.id, w.rnd.IntN(powerKeys))
		k := w.keys[key]
		if k == nil {
			k = &powerKey{now: &powerVersion{kind: "never written", deleted: true}}
			w.keys[key] = k
		}
		if k.open != nil || k.upload != nil {
			retry.Pause(ctx, time.Millisecond) // every key may be in doubt: no busy loop
			continue
		}
		v := w.next(key)
		if err := w.write(ctx, endpoints[w.rnd.IntN(len(endpoints))], key, k, v); err != nil {
			w.failure = err
			retry.Pause(ctx, 100*time.Millisecond)
			continue
		}
		w.acks[v.kind]++
		if !v.deleted && v.encryption() != nil {
			w.acks["encrypted"]++
		}
		select {
		case acked <- struct{}{}:
		default:
		}
	}
}

// next makes the next state of a key. Every second one is encrypted.
func (w *powerWriter) next(key string) *powerVersion {
	w.n++
	v := &powerVersion{id: marked(fmt.Sprintf("%s#%d", key, w.n), w.n%2 == 0)}
	switch p := w.rnd.IntN(100); {
	case p < 20:
		v.kind, v.deleted = "delete", true
	case p < 48:
		v.kind, v.sizes = "inline", []int{100 + w.rnd.IntN(4<<10)}
	case p < 73:
		v.kind, v.sizes = "segment", []int{10<<10 + w.rnd.IntN(500<<10)}
	case p < 85: // at 2+2; it is a file if it is encrypted, or if its upload is slow
		v.kind, v.sizes = "shards of 1 MiB", []int{2 << 20}
	case p < 95:
		v.kind, v.sizes = "file", []int{2<<20 + w.rnd.IntN(2<<20)}
	case p < 97:
		v.kind, v.sizes = "file", []int{9<<20 + w.rnd.IntN(1<<20)}
	default:
		v.kind, v.sizes = "multipart", []int{powerPart, 100 + w.rnd.IntN(500<<10)}
	}
	return v
}

// write tries once to give the key the state v, and records the outcome in k.
func (w *powerWriter) write(ctx context.Context, endpoint, key string, k *powerKey, v *powerVersion) error {
	var a rawAnswer
	var err error
	switch v.kind {
	case "delete":
		a, err = w.request(ctx, endpoint, "DELETE", key, "", nil)
	case "multipart":
		if err := w.uploadParts(ctx, endpoint, key, k, v); err != nil {
			return err
		}
		k.upload = nil
		a, err = w.complete(ctx, endpoint, key, v)
	default:
		a, err = w.request(ctx, endpoint, "PUT", key, "", v.body(), v.encryption()...)
	}
	switch {
	case err == nil:
		k.now = v
	case !errors.Is(err, errNotSent) && a.status/100 != 4:
		k.open = v
	}
	return err
}

// request makes one attempt. Any answer but success is an error.
func (w *powerWriter) request(ctx context.Context, endpoint, method, key, query string, body []byte, header ...string) (rawAnswer, error) {
	a, err := w.rc.do(ctx, endpoint, method, powerBucket, key, query, body, header...)
	if err == nil && (a.status/100 != 2 || bytes.Contains(a.body, []byte("<Error>"))) {
		err = fmt.Errorf("%s %s?%s via %s: status %d: %s", method, key, query, endpoint, a.status, tail(a.body, 400))
	}
	return a, err
}

func (w *powerWriter) uploadParts(ctx context.Context, endpoint, key string, k *powerKey, v *powerVersion) error {
	a, err := w.request(ctx, endpoint, "POST", key, "uploads=", nil, v.encryption()...)
	if err != nil {
		return err
	}
	var created struct {
		ID string `xml:"UploadId"`
	}
	if err := xml.Unmarshal(a.body, &created); err != nil {
		return err
	}
	v.uploadID = url.QueryEscape(created.ID)
	for i, part := range v.parts() {
		if _, err := w.request(ctx, endpoint, "PUT", key, fmt.Sprintf("partNumber=%d&uploadId=%s", i+1, v.uploadID), part); err != nil {
			return err
		}
		sofar := *v
		sofar.sizes = v.sizes[:i+1]
		k.upload = &sofar
	}
	return nil
}

func (w *powerWriter) complete(ctx context.Context, endpoint, key string, v *powerVersion) (rawAnswer, error) {
	body := []byte("<CompleteMultipartUpload>")
	for i, part := range v.parts() {
		body = fmt.Appendf(body, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, rawETag(part))
	}
	return w.request(ctx, endpoint, "POST", key, "uploadId="+v.uploadID, append(body, "</CompleteMultipartUpload>"...))
}

// resumeUploads completes interrupted uploads with their acknowledged parts, so that these are read back too.
func (w *powerWriter) resumeUploads(t *testing.T, endpoint string) (n int) {
	t.Helper()
	for key, k := range w.keys {
		if k.upload == nil {
			continue
		}
		testwait.Await(t, "the completion of "+k.upload.String(), func() error {
			a, err := w.complete(context.Background(), endpoint, key, k.upload)
			if a.status/100 == 4 {
				t.Fatalf("an acknowledged part of %s was lost: %v", k.upload, err)
			}
			return err
		})
		k.now, k.upload = k.upload, nil
		n++
	}
	return n
}
