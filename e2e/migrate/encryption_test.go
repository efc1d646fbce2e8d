package migrate

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"objstore/internal/test/ssetest"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

const (
	sseHeader    = "X-Amz-Server-Side-Encryption"
	kmsKeyHeader = sseHeader + "-Aws-Kms-Key-Id"
	marker       = "plaintext-marker"
	twoParts     = 5<<20 + 16
)

func (r *rig) addMasterKey(name string) {
	r.Exec(0, r.command(r.cluster.Binary, "admin", "kms", "add", name, "--dir", r.cluster.Dir))
}

func (r *rig) withKMS(name string) minio.PutObjectOptions {
	e, err := encrypt.NewSSEKMS(name, map[string]string{"team": "vision"})
	r.Check(err)
	return minio.PutObjectOptions{ServerSideEncryption: e}
}

// putMarked writes an object that repeats the marker.
func (r *rig) putMarked(s stores.Server, path string, size int, o minio.PutObjectOptions) {
	r.Helper()
	c, err := minio.New(s.EndpointURL().Host, &minio.Options{TrailingHeaders: o.Checksum.IsSet(),
		Creds: credentials.NewStaticV4(s.AccessKey, s.SecretKey, "")})
	r.Check(err)
	bucket, key, _ := strings.Cut(path, "/")
	body := strings.NewReader(strings.Repeat(marker, size/len(marker)))
	o.PartSize = 5 << 20
	_, err = c.PutObject(r.Context(), bucket, key, body, body.Size(), o)
	r.Check(err)
}

// encrypted requires the algorithm and key name of an object at the destination.
func (r *rig) encrypted(path, want string) {
	r.Helper()
	h, _ := r.Call(r.new, http.MethodHead, path, "", "")
	if got := strings.TrimSpace(h.Get(sseHeader) + " " + h.Get(kmsKeyHeader)); got != want {
		r.Errorf("%s has the encryption %q, want %q", path, got, want)
	}
}

func (r *rig) empty(bucket string) {
	r.Helper()
	if got := r.Contents(r.new, bucket); len(got) > 0 {
		r.Fatalf("copied %v", got)
	}
}

// markedFile stops the destination, and returns one of its files with the marker, or "".
func (r *rig) markedFile() string {
	r.Check(r.cluster.Stop())
	return ssetest.Search(r.T, r.cluster.Dir, marker)[marker]
}

func TestEncryptedCopiesLeaveNoPlaintext(t *testing.T) {
	t.Parallel()
	r := newRig(t, stores.MinIOKMS("tenant"))
	t.Run("a missing key can be replaced", func(t *testing.T) { missingKey(r.with(t)) })
	r.addMasterKey("tenant")
	for name, test := range map[string]func(*rig){
		"modes, key names and checksums are kept": keptEncryption,
		"plain objects get the default here":      plainIntoEncrypted,
		"random ETags survive kills":              killedWithRandomETags,
		"an earlier plain copy is replaced":       earlierPlainCopy,
	} {
		t.Run(name, func(t *testing.T) { test(r.with(t)) })
	}
	if found := r.markedFile(); found != "" {
		t.Errorf("plaintext in %q", found)
	}
}

func missingKey(r *rig) {
	r.Put(r.old, "missing", "")
	r.putMarked(r.old, "missing/opaque", twoParts, r.withKMS("tenant"))
	r.Mentions(r.migrate(0, "--bucket=missing", "--dry-run"), `KMS key "tenant"`)
	unread := r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if q.Header.Get("Range") != "" {
			r.Error("a part was read although its key is missing")
		}
		pass.ServeHTTP(w, q)
	})
	r.Mentions(unread.migrate(1, "--bucket=missing"), "missing/opaque", "tenant", "--kms-key")
	r.Put(r.old, "missing/opaque-plain", marker)
	r.mc("encrypt", "set", "sse-kms", "tenant", "old/missing")
	r.Mentions(r.migrate(1, "--bucket=missing"), "default encryption is not in force", "tenant")
	r.empty("missing")

	r.migrate(2, "--kms-key=default", "--ignore-encryption")
	r.migrate(0, "--bucket=missing", "--kms-key= alias/default")
	r.same("missing")
	r.encrypted("missing/opaque", "aws:kms default")
	r.encrypted("missing/opaque-plain", "aws:kms default")
	r.settled(0, "--bucket=missing", "--kms-key=default", "--dry-run")
}

func keptEncryption(r *rig) {
	r.VersionedBucket(r.old, "kept")
	summed := r.withKMS("tenant")
	summed.Checksum = minio.ChecksumSHA256
	for _, size := range []int{0, 160, 100_000, twoParts} {
		r.putMarked(r.old, "kept/opaque-s3", size, minio.PutObjectOptions{ServerSideEncryption: encrypt.NewSSE()})
		r.putMarked(r.old, "kept/opaque-kms", size, r.withKMS("tenant"))
		r.putMarked(r.old, "kept/opaque-summed", max(size, 16), summed)
	}
	summed.Checksum = minio.ChecksumCRC64NVME // of the whole object
	r.putMarked(r.old, "kept/opaque-crc", twoParts, summed)
	r.Put(r.old, "kept/plain", "x")
	r.Mentions(r.migrate(0, "--bucket=kept", "--verify"), "Read back     14", "no default encryption")
	r.settled(0, "--bucket=kept", "--delete", "--overwrite")
	check := func(r *rig) {
		r.same("kept")
		r.encrypted("kept/opaque-s3", "AES256")
		r.encrypted("kept/opaque-kms", "aws:kms tenant")
		r.encrypted("kept/plain", "")
		r.sameChecksum("kept/opaque-summed", "X-Amz-Checksum-Sha256")
		r.sameChecksum("kept/opaque-crc", "X-Amz-Checksum-Crc64nvme")
	}
	check(r)

	onward := r.with(r.T) // from objstore, whose ETags differ from MinIO's
	onward.old = r.new
	onward.cluster, onward.new = r.StartCluster()
	onward.addMasterKey("tenant")
	onward.migrate(0, "--bucket=kept")
	onward.settled(0, "--bucket=kept", "--verify")
	check(onward)
}

func plainIntoEncrypted(r *rig) {
	r.Put(r.old, "plain", "")
	r.Put(r.new, "plain", "")
	r.mc("encrypt", "set", "sse-kms", "tenant", "new/plain")
	r.putMarked(r.old, "plain/opaque", 100_000, minio.PutObjectOptions{})
	r.putMarked(r.old, "plain/opaque-parts", 5<<20+100_000, minio.PutObjectOptions{})
	r.PutParts(r.old, "plain", "opaque-one-part", 100_000)
	var flips atomic.Int64
	r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(_ http.Header, body []byte) {
			if len(body) == 100_000 {
				body[flips.Add(1)]++
			}
		})
	}).migrate(1, "--bucket=plain")
	r.empty("plain")

	for _, text := range []string{"first", "later"} {
		r.Put(r.old, "plain/opaque-edited", text)
		r.migrate(0, "--bucket=plain")
		r.settled(0, "--bucket=plain", "--verify", "--overwrite")
		r.same("plain")
	}
	r.encrypted("plain/opaque-parts", "aws:kms tenant")

	// An edit that keeps the metadata and the size is not taken for the copy.
	const stamp = "X-Amz-Meta-Objstore-Source"
	h, _ := r.Call(r.new, http.MethodHead, "plain/opaque-edited", "", "")
	r.Put(r.new, "plain/opaque-edited", "local", stamp, h.Get(stamp),
		"X-Amz-Checksum-Crc32c", minio.ChecksumCRC32C.EncodeToString([]byte("local")))
	r.Remove(r.old, "plain/opaque-edited", "")
	r.migrate(0, "--bucket=plain", "--delete")
	r.holds("plain/opaque-edited", "", "local")
}

func killedWithRandomETags(r *rig) {
	r.LockedBucket(r.old, "killed")
	r.mc("encrypt", "set", "sse-kms", "tenant", "old/killed")
	r.Put(r.old, "killed/opaque", marker, stores.Retained("COMPLIANCE")...)
	r.Put(r.old, "killed/opaque", marker, stores.Retained("COMPLIANCE")...)
	r.Remove(r.old, "killed/opaque", "")
	for kills := 0; r.killAt(func(q *http.Request) bool { return !stores.Reads(q) }, "--bucket=killed"); kills++ {
		if kills > 30 {
			r.Fatal("the migration makes no progress")
		}
	}
	r.holds("killed", "encryption", ">tenant<")
	r.putMarked(r.old, "killed/opaque", twoParts, minio.PutObjectOptions{})
	r.killMigration(4, "--bucket=killed", "--concurrency=1") // at the first part
	r.killMigration(3, "--bucket=killed")                    // at the completion, after the mark and the second part
	r.settled(0, "--bucket=killed")
	r.same("killed")
	for upload := range r.new.ListIncompleteUploads(r.Context(), "killed", "", true) {
		r.Errorf("an upload is left: %+v", upload)
	}
}

func earlierPlainCopy(r *rig) {
	r.VersionedBucket(r.old, "earlier")
	r.Put(r.old, "earlier/k", "1", sseHeader, "AES256")
	r.Put(r.old, "earlier/k", "2", sseHeader, "AES256")
	r.migrate(0, "--bucket=earlier", "--ignore-encryption")
	r.Mentions(r.migrate(3, "--bucket=earlier"), "earlier copy is unencrypted")
	if c := r.counted(0, "--bucket=earlier", "--overwrite"); c != (counts{Versions: 2, Removed: 2}) {
		r.Errorf("%+v, want two replacements", c)
	}
	r.encrypted("earlier/k", "AES256")
	r.same("earlier")
}

func TestAClusterWithoutAKeyGetsPlaintextOnlyOnRequest(t *testing.T) {
	t.Parallel()
	r := &rig{Rig: stores.New(t)}
	r.old = r.startMinIO(stores.MinIOKMS("tenant"))
	r.cluster, r.new = r.StartCluster("OBJ_KMS_KEY_FILE=")
	r.Put(r.old, "keyless", "")
	r.Put(r.old, "keyless/k", marker, sseHeader, "AES256")
	r.Mentions(r.migrate(1), "OBJ_KMS_KEY_FILE", "--ignore-encryption")
	r.mc("encrypt", "set", "sse-s3", "old/keyless")
	r.Mentions(r.migrate(1), "OBJ_KMS_KEY_FILE", "--ignore-encryption")
	r.empty("keyless")
	r.Mentions(r.migrate(0, "--ignore-encryption"), "stored unencrypted")
	r.same("keyless")
	if r.markedFile() == "" {
		t.Error("the search misses plaintext")
	}
}

func TestObjectsWithCustomerKeysAreReported(t *testing.T) {
	t.Parallel()
	r := &rig{Rig: stores.New(t)}
	r.old = r.StartMinIO(stores.MinIO{TLS: true})
	n := testcluster.StartHTTPS(t, "OBJ_ROOT_ACCESS_KEY=root-key", "OBJ_ROOT_SECRET_KEY=root-secret")
	r.cluster = &testcluster.Dev{Binary: n.Binary, Dir: n.Dirs[0]}
	r.new = r.Connect(r.WithoutTLS(n.S3(), n.TLS), "root-key", "root-secret")
	key, err := encrypt.NewSSEC(stores.Noise(32))
	r.Check(err)
	withKey := minio.PutObjectOptions{ServerSideEncryption: key}
	r.Put(r.old, "customer", "")
	r.Put(r.old, "customer/plain", "x")
	r.putMarked(r.old, "customer/parts", twoParts, withKey)
	r.putMarked(r.old, "customer/whole", 16, withKey)
	for _, flag := range []string{"--dry-run", "--ignore-encryption"} {
		r.Mentions(r.migrate(1, "--endpoint", r.new.URL, flag), "customer/parts, customer/whole", "SSE-C")
	}
	r.holds("customer/plain", "", "x")
	for _, path := range []string{"customer/parts", "customer/whole"} { // as the report advises
		r.putMarked(r.new, path, 16, withKey)
		r.Remove(r.old, path, "")
	}
	r.settled(0, "--endpoint", r.new.URL, "--delete", "--overwrite")
}
