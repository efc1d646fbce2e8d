package stores

import (
	"bytes"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"objstore/internal/base/parse"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testclient"
)

// Raw returns a client that signs with the server's key, and follows no redirect.
func (s Server) Raw() testclient.Client {
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return testclient.Client{AccessKey: s.AccessKey, SecretKey: s.SecretKey,
		HTTP: &http.Client{Transport: s.transport, CheckRedirect: stay}}
}

// Try sends a request, which the server may refuse. header lists names and values.
func (r *Rig) Try(s Server, method, path, query, body string, header ...string) (int, http.Header, []byte) {
	r.Helper()
	defaults := []string{testclient.HashHeader, sigv4.UnsignedPayload, "Accept-Encoding", "identity"}
	if body != "" {
		sum := md5.Sum([]byte(body))
		defaults = append(defaults, "Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	resp, err := s.Raw().Do(r.Context(), method, s.URL+"/"+sigv4.Escape(path)+"?"+query, []byte(body),
		append(defaults, header...)...)
	r.Check(err)
	return resp.Status, resp.Header, resp.Body
}

// Call is Try for a request that must succeed.
func (r *Rig) Call(s Server, method, path, query, body string, header ...string) (http.Header, []byte) {
	r.Helper()
	status, h, data := r.Try(s, method, path, query, body, header...)
	if status >= http.StatusMultipleChoices {
		r.Fatalf("%s %s/%s?%s: status %d: %.800s", method, s.URL, path, query, status, data)
	}
	return h, data
}

// Put writes an object, and returns the query that selects its version.
func (r *Rig) Put(s Server, path, body string, header ...string) string {
	r.Helper()
	h, _ := r.Call(s, http.MethodPut, path, "", body, header...)
	return "versionId=" + h.Get("X-Amz-Version-Id")
}

// VersionedBucket creates a bucket with versioning.
func (r *Rig) VersionedBucket(s Server, name string) {
	r.Helper()
	r.Put(s, name, "")
	r.Check(s.EnableVersioning(r.Context(), name))
}

// LockedBucket creates a bucket with object lock.
func (r *Rig) LockedBucket(s Server, name string) {
	r.Helper()
	r.Put(s, name, "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
}

// Set stores a setting of a bucket or a version.
func (r *Rig) Set(s Server, path, query, document string) {
	r.Helper()
	r.Call(s, http.MethodPut, path, query, document, "X-Amz-Bypass-Governance-Retention", "true")
}

// Remove deletes an object, a version or a setting.
func (r *Rig) Remove(s Server, path, query string) {
	r.Helper()
	r.Call(s, http.MethodDelete, path, query, "")
}

// Retained returns the headers that lock a new version for a year.
func Retained(mode string) []string {
	return []string{"X-Amz-Object-Lock-Mode", mode,
		"X-Amz-Object-Lock-Retain-Until-Date", time.Now().UTC().AddDate(1, 0, 0).Format(time.RFC3339)}
}

// TagSet returns the document for one tag.
func TagSet(key, value string) string {
	return "<Tagging><TagSet><Tag><Key>" + key + "</Key><Value>" + value + "</Value></Tag></TagSet></Tagging>"
}

// Noise returns random bytes.
func Noise(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

// PutParts uploads parts of these sizes. A size of 0 skips a part number.
func (r *Rig) PutParts(s Server, bucket, key string, sizes ...int) {
	core := minio.Core{Client: s.Client}
	id, err := core.NewMultipartUpload(r.Context(), bucket, key, minio.PutObjectOptions{})
	r.Check(err)
	var parts []minio.CompletePart
	for i, size := range sizes {
		if size > 0 {
			p, err := core.PutObjectPart(r.Context(), bucket, key, id, i+1, bytes.NewReader(Noise(size)),
				int64(size), minio.PutObjectPartOptions{DisableContentSha256: true})
			r.Check(err)
			parts = append(parts, minio.CompletePart{PartNumber: i + 1, ETag: p.ETag})
		}
	}
	_, err = core.CompleteMultipartUpload(r.Context(), bucket, key, id, parts, minio.PutObjectOptions{})
	r.Check(err)
}

// Contents describes each key's versions in order. Keys named opaque* may change their ETag.
func (r *Rig) Contents(s Server, bucket string) map[string]string {
	r.Helper()
	keys := map[string]string{}
	for o := range s.ListObjectsIter(r.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		r.Check(o.Err)
		if o.IsDeleteMarker {
			keys[o.Key] += "marker\n"
			continue
		}
		h, data := r.Call(s, http.MethodGet, bucket+"/"+o.Key, "versionId="+url.QueryEscape(o.VersionID), "")
		var tags map[string]string
		if h.Get("X-Amz-Tagging-Count") != "" {
			set, err := s.GetObjectTagging(r.Context(), bucket, o.Key, minio.GetObjectTaggingOptions{VersionID: o.VersionID})
			r.Check(err)
			tags = set.ToMap()
		}
		kept := map[string]string{}
		for name := range h {
			if strings.HasPrefix(name, "Content-") || name == "Cache-Control" || name == "Expires" ||
				(strings.HasPrefix(name, "X-Amz-Meta-") && name != "X-Amz-Meta-Objstore-Source") ||
				(name == "Etag" && !strings.HasPrefix(o.Key, "opaque")) {
				kept[name], _ = new(mime.WordDecoder).DecodeHeader(h.Get(name))
			}
		}
		until, _ := time.Parse(time.RFC3339, h.Get("X-Amz-Object-Lock-Retain-Until-Date"))
		if until.After(time.Now()) {
			kept[h.Get("X-Amz-Object-Lock-Mode")] = until.String()
		}
		keys[o.Key] += fmt.Sprintf("%x %q %q hold=%t\n", sha256.Sum256(data), kept, tags,
			h.Get("X-Amz-Object-Lock-Legal-Hold") == "ON")
	}
	return keys
}

// HasContents requires a bucket to have these Contents, which must not be empty.
func (r *Rig) HasContents(s Server, bucket string, want map[string]string) {
	r.Helper()
	got := r.Contents(s, bucket)
	for key := range want {
		if got[key] != want[key] {
			r.Errorf("%s/%q has\n%swant\n%s", bucket, key, got[key], want[key])
		}
	}
	if len(want) == 0 || !maps.Equal(got, want) {
		r.Fatalf("%s differs: %d keys, want %d", bucket, len(got), len(want))
	}
}

// Workload parses a number of objects and their size, such as 5000x4KiB.
func (r *Rig) Workload(text string) (count int, size int64) {
	countText, sizeText, _ := strings.Cut(text, "x")
	count, err := strconv.Atoi(countText)
	r.Check(err)
	size, err = parse.Size(sizeText)
	r.Check(err)
	return count, size
}

// Fill writes one version to each of count keys.
func (r *Rig) Fill(s Server, bucket string, count int, size int64) {
	data := Noise(int(size))
	var g errgroup.Group
	g.SetLimit(8)
	for i := range count {
		g.Go(func() error {
			_, err := s.PutObject(r.Context(), bucket, fmt.Sprintf("%d/%d", i/500, i),
				bytes.NewReader(data), size, minio.PutObjectOptions{DisableContentSha256: true})
			return err
		})
	}
	r.Check(g.Wait())
}
