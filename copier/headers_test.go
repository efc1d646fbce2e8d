package copier

import (
	"bytes"
	"net/http"
	"net/url"
	"strings"

	"objstore/internal/test/stores"
	"objstore/metadata"
)

func keepsEncodedMetadata(r *rig) {
	for _, value := range []string{"=?UTF-8?Q?a=0Ab?=", "=?UTF-8?b?YQpi?=", "=?ISO-8859-1?Q?Zo=EB?=", "Zoë"} {
		r.a.write("k", "a", "X-Amz-Meta-A", value)
		r.sync(r.forward, Request{Key: "k"})
		if got, want := r.b.head("k").Get("X-Amz-Meta-A"), r.a.head("k").Get("X-Amz-Meta-A"); got != want {
			r.Errorf("the copy has %q, and the original %q", got, want)
		}
	}
	r.a.write("k", "a", "X-Amz-Meta-A", strings.Repeat("é", 800)) // which fits only when it is decoded
	r.sync(r.forward, Request{Key: "k"})
	r.equal()
}

func stampsFullMetadata(r *rig) {
	r.putFast("opaque", nil, 40<<10, http.Header{"X-Amz-Meta-A": {strings.Repeat("x", metadata.MaxUserMeta-1)}})
	r.a.write("md5", "a", "X-Amz-Meta-A", strings.Repeat("x", 1950))
	if !r.minio { // as an earlier release does
		r.b.refuse(http.StatusBadRequest, "MetadataTooLarge", func(q *http.Request) bool { return q.Header.Get(StampHeader) != "" })
	}
	r.sync(r.forward, Request{Key: "md5"})
	r.fails(r.forward, "opaque", nil, "does not fit")
	if r.minio {
		return
	}
	r.b.heal()
	r.sync(r.forward, Request{Key: "opaque"})
	r.equal()
	r.b.hasUploads("opaque", 0)
}

// putFast writes an object or a part at the source, and returns its ETag, which is no MD5.
func (r *rig) putFast(key string, query url.Values, size int, h http.Header) string {
	h.Set("X-Amz-Objstore-Etag", "fast")
	_, answer, err := r.back.dst.Send(r.Context(),
		Call{http.MethodPut, Address{Bucket: r.a.bucket, Key: key}, query, h, bytes.NewReader(stores.Noise(size)), int64(size)})
	r.Check(err)
	r.Mentions(ETagOf(answer), "-")
	return ETagOf(answer)
}
