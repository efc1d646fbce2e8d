package migrate

import (
	"bytes"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/signer"

	"objstore/internal/sigv4"
)

// call sends a request that must succeed. header lists names and values.
func (r *rig) call(s server, method, path, query, body string, header ...string) (http.Header, []byte) {
	r.Helper()
	q, err := http.NewRequestWithContext(r.Context(), method,
		s.url+"/"+sigv4.Escape(path)+"?"+query, strings.NewReader(body))
	r.check(err)
	q.Header.Set("X-Amz-Content-Sha256", sigv4.UnsignedPayload)
	if body != "" {
		sum := md5.Sum([]byte(body))
		q.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	q.Header.Set("Accept-Encoding", "identity")
	for pair := range slices.Chunk(header, 2) {
		q.Header.Set(pair[0], pair[1])
	}
	resp, err := http.DefaultClient.Do(signer.SignV4(*q, s.accessKey, s.secretKey, "", "us-east-1"))
	r.check(err)
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusMultipleChoices {
		r.Fatalf("%s %s: %s, %v: %.500s", method, q.URL, resp.Status, err, data)
	}
	return resp.Header, data
}

// put writes an object, and returns the query that selects its version.
func (r *rig) put(s server, path, body string, header ...string) string {
	r.Helper()
	h, _ := r.call(s, http.MethodPut, path, "", body, header...)
	return "versionId=" + h.Get("X-Amz-Version-Id")
}

func (r *rig) set(s server, path, query, document string) {
	r.Helper()
	r.call(s, http.MethodPut, path, query, document, "X-Amz-Bypass-Governance-Retention", "true")
}

func (r *rig) remove(s server, path, query string) {
	r.Helper()
	r.call(s, http.MethodDelete, path, query, "")
}

// holds requires an object or a setting at the destination to contain a text.
func (r *rig) holds(path, query, want string) {
	r.Helper()
	if _, got := r.call(r.new, http.MethodGet, path, query, ""); !strings.Contains(string(got), want) {
		r.Fatalf("%s?%s is %q, want %q", path, query, got, want)
	}
}

func (r *rig) versionedBucket(name string) {
	r.put(r.old, name, "")
	r.check(r.old.EnableVersioning(r.Context(), name))
}

func (r *rig) lockedBucket(name string) {
	r.put(r.old, name, "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
}

func retained(mode string) []string {
	return []string{"X-Amz-Object-Lock-Mode", mode,
		"X-Amz-Object-Lock-Retain-Until-Date", time.Now().UTC().AddDate(1, 0, 0).Format(time.RFC3339)}
}

func tagSet(key, value string) string {
	return "<Tagging><TagSet><Tag><Key>" + key + "</Key><Value>" + value + "</Value></Tag></TagSet></Tagging>"
}

func noise(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

// putParts uploads parts of these sizes to the source. A size of 0 skips a part number.
func (r *rig) putParts(bucket, key string, sizes ...int) {
	core := minio.Core{Client: r.old.Client}
	id, err := core.NewMultipartUpload(r.Context(), bucket, key, minio.PutObjectOptions{})
	r.check(err)
	var parts []minio.CompletePart
	for i, size := range sizes {
		if size > 0 {
			p, err := core.PutObjectPart(r.Context(), bucket, key, id, i+1, bytes.NewReader(noise(size)),
				int64(size), minio.PutObjectPartOptions{DisableContentSha256: true})
			r.check(err)
			parts = append(parts, minio.CompletePart{PartNumber: i + 1, ETag: p.ETag})
		}
	}
	_, err = core.CompleteMultipartUpload(r.Context(), bucket, key, id, parts, minio.PutObjectOptions{})
	r.check(err)
}

// contents describes each key's versions in order. Keys named opaque* may change their ETag.
func (r *rig) contents(s server, bucket string) map[string]string {
	r.Helper()
	keys := map[string]string{}
	for o := range s.ListObjectsIter(r.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		r.check(o.Err)
		if o.IsDeleteMarker {
			keys[o.Key] += "marker\n"
			continue
		}
		h, data := r.call(s, http.MethodGet, bucket+"/"+o.Key, "versionId="+url.QueryEscape(o.VersionID), "")
		var tags map[string]string
		if h.Get("X-Amz-Tagging-Count") != "" {
			set, err := s.GetObjectTagging(r.Context(), bucket, o.Key, minio.GetObjectTaggingOptions{VersionID: o.VersionID})
			r.check(err)
			tags = set.ToMap()
		}
		kept := map[string]string{}
		for name := range h {
			if strings.HasPrefix(name, "Content-") || name == "Cache-Control" || name == "Expires" ||
				strings.HasPrefix(name, "X-Amz-Meta-") && name != "X-Amz-Meta-Objstore-Source" ||
				name == "Etag" && !strings.HasPrefix(o.Key, "opaque") {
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

// same requires equal histories in both stores.
func (r *rig) same(buckets ...string) {
	r.Helper()
	for _, bucket := range buckets {
		want, got := r.contents(r.old, bucket), r.contents(r.new, bucket)
		for key := range want {
			if got[key] != want[key] {
				r.Errorf("%s/%q has\n%swant\n%s", bucket, key, got[key], want[key])
			}
		}
		if len(want) == 0 || !maps.Equal(got, want) {
			r.Fatalf("%s differs: %d keys, want %d", bucket, len(got), len(want))
		}
	}
}

func (r *rig) sameChecksum(path, header string) {
	r.Helper()
	want, _ := r.call(r.old, http.MethodHead, path, "", "", "X-Amz-Checksum-Mode", "ENABLED")
	got, _ := r.call(r.new, http.MethodHead, path, "", "", "X-Amz-Checksum-Mode", "ENABLED")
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
	r.check(json.Unmarshal([]byte(r.migrate(status, append(flags, "--json")...)), &c))
	return c
}

// settled requires that another run finds nothing to do.
func (r *rig) settled(status int, flags ...string) {
	r.Helper()
	if c := r.counted(status, flags...); c != (counts{}) {
		r.Fatalf("a repeated run did %+v", c)
	}
}

func (r *rig) mentions(report string, texts ...string) {
	r.Helper()
	for _, text := range texts {
		if !strings.Contains(report, text) {
			r.Fatalf("no %q in:\n%s", text, report)
		}
	}
}
