package apps

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"

	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

func testS5cmd(f *fixture) {
	s5cmd, bucket := testenv.AppTool(f, "conda/bin/s5cmd"), "s3://"+f.bucket
	run := func(args ...string) []byte {
		f.Helper()
		return f.run(s5cmd, append([]string{"--endpoint-url", f.endpoint}, args...)...)
	}
	files := sampleTree(51)
	f.writeTree("source", files)
	run("mb", bucket)
	run("sync", "source/", bucket+"/")
	f.requireMultipart("large")
	run("cp", bucket+"/*", "downloaded/")
	f.requireTree(f.readTree("downloaded"), files)

	// s5cmd encodes a space in the copy source as "+". A server that reads it literally moves the wrong object.
	for _, key := range []string{"a b", "a+b", escapedKey} {
		run("mv", bucket+"/"+key, bucket+"/moved/"+key)
		f.requireBytes("moved/"+key, run("cat", bucket+"/moved/"+key), files[key])
		files.rename(key, "moved/"+key)
	}
	f.requireTree(f.readObjects(""), files)
	run("rm", bucket+"/*")
	run("rb", bucket)
	f.requireBucketDeleted()
}

func testRestic(f *fixture) {
	restic := testenv.Program(f, "restic")
	f.env = append(f.env, "RESTIC_REPOSITORY=s3:"+f.endpoint+"/"+f.bucket, "RESTIC_PASSWORD=test")
	files := sampleTree(20)
	f.writeTree("source", files)
	f.run(restic, "init")
	f.run(restic, "backup", "source")

	// Truncating the large file leaves partly used packs, which prune must rewrite with ranged reads.
	files["large"] = files["large"][:5<<20]
	f.writeTree("source", files)
	f.run(restic, "backup", "source")
	f.run(restic, "forget", "--keep-last", "1", "--prune")
	size := 0
	for _, pack := range f.readObjects("data/") {
		size += len(pack)
	}
	if size > 7<<20 {
		f.Errorf("packs take %d bytes after prune, want at most 7 MiB", size)
	}
	f.run(restic, "check", "--read-data")
	f.run(restic, "restore", "latest", "--target", "restored")
	f.requireTree(f.readTree("restored/source"), files)
}

func testMinioClient(f *fixture) {
	mc, bucket := testenv.AppTool(f, "conda/bin/mc"), "store/"+f.bucket
	f.env = append(f.env, "MC_UPDATE=off", "MINIO_UPDATE=off")
	files := sampleTree(17)
	f.writeTree("source", files)
	f.run(mc, "alias", "set", "--", "store", f.endpoint, f.cluster.AccessKey, f.cluster.SecretKey)
	f.run(mc, "mb", bucket)
	f.run(mc, "mirror", "source", bucket)
	f.requireTree(f.readObjects(""), files)
	f.requireMultipart("large")

	f.check(os.Remove(filepath.Join(f.dir, "source", "empty")))
	delete(files, "empty")
	f.run(mc, "mirror", "--remove", "source", bucket)
	f.run(mc, "mv", bucket+"/a+b", bucket+"/moved")
	files.rename("a+b", "moved")
	f.run(mc, "mirror", bucket, "downloaded")
	f.requireTree(f.readTree("downloaded"), files)

	f.requireContains(f.run(mc, "stat", bucket+"/large"), "17 MiB")
	f.requireContains(f.run(mc, "ls", "--versions", bucket), "moved")
	f.run(mc, "rb", "--force", bucket)
	f.requireBucketDeleted()
	f.request(http.MethodGet, f.endpoint+"/minio/health/cluster", nil) // fails at once where mc would retry forever
	f.requireContains(f.run(mc, "ready", "store"), "is ready")
	testMinioClientVersions(f, mc, bucket)
}

// testMinioClientVersions creates the bucket again, with object lock.
func testMinioClientVersions(f *fixture, mc, bucket string) {
	files := tree{"old": []byte("old"), "new": []byte("new")}
	f.writeTree(".", files)
	f.run(mc, "mb", "--with-lock", bucket)
	f.requireContains(f.run(mc, "version", "info", bucket), "enabled")
	key := bucket + "/key"
	f.run(mc, "cp", "--tags", "stage=raw data", "--retention-mode", "governance", "--retention-duration", "1d", "old", key)
	f.run(mc, "cp", "new", key)
	f.run(mc, "rm", key)
	f.requireContains(f.run(mc, "ls", "--versions", bucket), "v3 DEL key")
	f.run(mc, "undo", "--last", "2", key)
	f.requireTree(f.readObjects(""), tree{"key": files["old"]})
	f.requireContains(f.run(mc, "tag", "list", key), "raw data")
	f.requireContains(f.run(mc, "retention", "info", key), "GOVERNANCE")
	f.run(mc, "rm", "--versions", "--force", "--bypass", key)
	f.run(mc, "rb", bucket)
	f.requireBucketDeleted()
}

func testCurl(f *fixture) {
	curl := testenv.Program(f, "curl")
	run := func(path string, args ...string) []byte {
		f.Helper()
		return f.run(curl, append(args, "-sS", "--fail-with-body", "--aws-sigv4", "aws:amz:us-east-1:s3",
			"--user", f.cluster.AccessKey+":"+f.cluster.SecretKey, f.endpoint+"/"+f.bucket+path)...)
	}
	files := tree{"a b": testrand.Bytes(2<<20, "streamed"), "buffered": testrand.Bytes(1000, "buffered")}
	f.writeTree(".", files)
	run("", "-X", "PUT")
	// curl 7.88 signs a streamed upload as if its body were empty, unless this header says otherwise.
	run("/a%20b", "-T", "a b", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
	run("/buffered", "-X", "PUT", "--data-binary", "@buffered")
	f.requireTree(f.readObjects(""), files)
	f.requireBytes("GET", run("/a%20b"), files["a b"])
	f.requireBytes("ranged GET", run("/a%20b", "--range", "10-19"), files["a b"][10:20])
	f.requireContains(run("?list-type=2&prefix=a"), "<Key>a b</Key>")
	for _, path := range []string{"/a%20b", "/buffered", ""} {
		run(path, "-X", "DELETE")
	}
	f.requireBucketDeleted()
}

func (f *fixture) requireContains(output []byte, want string) {
	f.Helper()
	if !bytes.Contains(output, []byte(want)) {
		f.Fatalf("the output does not contain %q:\n%s", want, output)
	}
}
