package cp

import (
	"encoding/binary"
	"hash/crc32"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"objstore/client"
	"objstore/internal/test/testrand"
)

// verifies requires that an object is verified when read, and skipped by a rerun in each direction.
func (r *rig) verifies(dir, content string) {
	r.Helper()
	r.damageReads()
	r.cp(1, "-r @/"+dir+" "+dir, "do not have the object's checksum")
	r.has(dir, files{})
	out, errs := r.Exec(1, r.command("@/"+dir+"/f -"))
	r.Mentions(errs, "discard the output")
	if len(out) == len(content) {
		r.Error("a stream got the end of a damaged object")
	}
	r.endpoint = r.store.URL
	if out, _ := r.Exec(0, r.command("@/"+dir+"/f -")); out != content {
		r.Errorf("a stream got %.40q", out)
	}
	r.cp(0, "-r @/"+dir+" "+dir)
	r.has(dir, files{"f": content})
	r.cp(0, "-r @/"+dir+" "+dir, "Skipped 1 file ")
	r.cp(0, "-r "+dir+" @/"+dir, "Skipped 1 file ")
}

// fastClient returns a Go client that asks for random ETags, and a buffer with the content.
func (r *rig) fastClient(content string) (*client.Client, *client.Buffer) {
	c, err := client.New(client.Config{Endpoint: r.store.URL, AccessKey: r.store.AccessKey, SecretKey: r.store.SecretKey,
		HTTPOnly: true, FastETag: true})
	r.Check(err)
	b, err := c.Register([]byte(content))
	r.Check(err)
	r.Cleanup(func() {
		r.Check(b.Close())
		r.Check(c.Close())
	})
	return c, b
}

func testChecksums(r *rig) {
	for a, size := range map[minio.ChecksumType]int{minio.ChecksumCRC32: partBytes + 1, minio.ChecksumCRC32C: 100, minio.ChecksumSHA256: 2 << 20} {
		content := string(testrand.Bytes(size))
		r.put(a.String()+"/f", content, a.Key(), a.ChecksumBytes([]byte(content)).Encoded())
		r.verifies(a.String(), content)
	}
	content := string(testrand.Bytes(9 << 20))
	r.put("etag/f", content[:1<<20])
	r.verifies("etag", content[:1<<20])
	c, b := r.fastClient(content)
	for dir, size := range map[string]int{"fast": 10_000, "parts": len(content)} {
		_, err := c.Upload(r.Context(), r.bucket, dir+"/f", b, size)
		r.Check(err)
		r.verifies(dir, content[:size])
	}
	r.before(func(q *http.Request) {
		if q.Method == http.MethodHead && strings.HasSuffix(q.URL.Path, "/f") {
			r.Error("the batch did not bring the checksum")
		}
	})
	r.cp(0, "-r @/fast again")
}

func testNoProof(r *rig) {
	r.PutParts(r.store, r.bucket, "md5s", 6<<20, 5<<20, 1)
	r.cp(0, "@/md5s .", "no checksum for 1 file")
	r.cp(0, "@/md5s .", "Skipped 1 file ")
	r.write(".", files{"md5s": string(testrand.Bytes(11<<20+1, "other"))})
	r.cp(0, "@/md5s .", "Copied 1 file ")

	_, err := r.store.Raw().Do(r.Context(), http.MethodPut, r.store.URL+"/"+r.bucket+"/random", testrand.Bytes(100_000),
		"X-Amz-Objstore-Etag", "fast")
	r.Check(err)
	for range 2 {
		r.cp(0, "@/random .", "Copied 1 file ", "no checksum for 1 file")
	}

	withCRC := func(text string) []byte { // all of these have one CRC
		return binary.LittleEndian.AppendUint32([]byte(text), crc32.ChecksumIEEE([]byte(text)))
	}
	r.put("record", string(withCRC("old")), minio.ChecksumCRC32.Key(), minio.ChecksumCRC32.ChecksumBytes(withCRC("new")).Encoded())
	r.write(".", files{"record": string(withCRC("new"))})
	r.cp(0, "record @", "Copied 1 file ")
}

func testEncryption(r *rig) {
	for _, mode := range []string{"AES256", "aws:kms"} {
		r.Set(r.store, r.bucket, "encryption=", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>"+
			mode+"</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>")
		for dir, content := range (files{mode + "small": "small", mode + "large": string(testrand.Bytes(partBytes + 1))}) {
			r.write(".", files{"f": content})
			r.cp(0, "f @/"+dir+"/")
			r.verifies(dir, content)
		}
	}
	r.put("plain/f", string(testrand.Bytes(1<<20))) // its ETag only looks like an MD5
	r.cp(0, "-r @/plain plain", "no checksum for 1 file")
}
