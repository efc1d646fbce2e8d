package s3

import (
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"strings"

	"objstore/metadata"
)

// md5Always is the largest body, in bytes, whose ETag is its MD5 with fast ETags too: that takes 12 µs, and empty
// objects and markers keep the ETags that tools know.
const md5Always = 8 << 10

// opaqueSuffix ends an ETag that is no MD5. Clients take every ETag with a hyphen for one that they cannot check, and
// those that look further for that of an upload of one part.
const opaqueSuffix = "-1"

// etagHeader overrides Config.FastETag for one request. Its prefix makes every kind of signature cover it.
const etagHeader = "X-Amz-Objstore-Etag"

// minBatchedMD5 is the smallest body, in bytes, that is hashed together with others.
const minBatchedMD5 = 1 << 20

// fastETag reports whether the ETag of what the request stores may be opaque.
func (q *request) fastETag() (bool, error) {
	switch v := q.r.Header[etagHeader]; {
	case v == nil || q.anonymous(): // only a signed header counts
		return q.h.cfg.FastETag, nil
	case strings.EqualFold(v[0], "fast"):
		return true, nil
	case strings.EqualFold(v[0], "md5"):
		return false, nil
	}
	return false, invalidHeader(etagHeader, "md5 or fast")
}

// md5ETag reports whether the ETag of a body of n bytes has to be its MD5.
func md5ETag(fast bool, n int64) bool { return !fast || n <= md5Always }

// newMD5 returns the hash for a body of n bytes.
func (q *request) newMD5(n int64) hash.Hash {
	if n < minBatchedMD5 {
		return md5.New()
	}
	q.closeMD5()
	q.batchedMD5 = q.h.md5.NewHash()
	return q.batchedMD5
}

// skipMD5 drops an MD5 that would serve only an ETag which encryption replaces. Call it before the
// payload's digests are taken.
func (q *request) skipMD5(p *payload, mode metadata.EncryptionMode) {
	if !mode.Opaque() || p.wantMD5 != nil {
		return
	}
	if p.fused {
		p.sha, p.fused = sha256.New(), false
	}
	q.closeMD5()
	p.md5, q.batchedMD5 = nil, nil
}

// closeMD5 tells other uploads not to wait for this one.
func (q *request) closeMD5() {
	if q.batchedMD5 != nil {
		q.batchedMD5.Close()
	}
}

// etagOf is the ETag of a body with this MD5, or of one whose MD5 nobody computed: 128 random bits, so that no two
// versions share it.
func etagOf(md5 hash.Hash) string {
	if md5 != nil {
		return hex.EncodeToString(md5.Sum(nil))
	}
	var id [16]byte
	rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:]) + opaqueSuffix
}

// isMD5 reports whether an ETag of ours is the MD5 of a body.
func isMD5(etag string) bool { return !strings.Contains(etag, "-") }

// setPartETagKind says if a part's ETag is its MD5. A copier then knows the ETag of its copy without
// reading the object twice.
func (q *request) setPartETagKind(v *metadata.Version, part int) {
	if p := v.PartAt(part - 1); p != nil && isMD5(p.ETag) && !v.Encryption.Mode.Opaque() {
		q.w.set(etagHeader, "md5")
	}
}
