package migrate

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/stores"
)

const publicListing = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":["*"]},
"Action":["s3:GetObject","s3:ListBucket"],"Resource":["arn:aws:s3:::%[1]s","arn:aws:s3:::%[1]s/*"]}]}`

// The cases share two servers, and each has its own buckets.
func TestDataSetsArrive(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for name, test := range map[string]func(*rig){
		"--delete stays within the selection":     deleteWithinSelection,
		"sources share a bucket":                  sharedBucket,
		"a bucket arrives folder by folder":       folderByFolder,
		"only current versions are copied":        currentVersions,
		"a public source needs no key":            publicSource,
		"a key that only reads is enough":         readOnlyKey,
		"a rule here deletes no copy on arrival":  ruleHere,
		"a folder below an object is not skipped": hiddenFolder,
		"a folder without keys fails":             folderWithoutKeys,
		"--prefix only selects":                   prefixOnlySelects,
		"a subfolder belongs to the same source":  subfolder,
		"a pattern does not drop a whole bucket":  patternAndBucketName,
		"--current keeps edits without versions":  currentWithoutVersioning,
	} {
		t.Run(name, func(t *testing.T) { test(r.with(t)) })
	}
}

// migrateFrom is migrate for a source with a path.
func (r *rig) migrateFrom(status int, source string, flags ...string) string {
	r.Helper()
	out, _ := r.Exec(status, r.command(r.cluster.Binary, append([]string{"migrate", source, "--dir", r.cluster.Dir}, flags...)...))
	return out
}

// hasKeys requires a bucket's keys here. A key is repeated for each of its versions.
func (r *rig) hasKeys(bucket, want string) {
	r.Helper()
	var got []string
	contents := r.Contents(r.new, bucket)
	for _, key := range slices.Sorted(maps.Keys(contents)) {
		got = append(got, slices.Repeat([]string{key}, strings.Count(contents[key], "\n"))...)
	}
	if strings.Join(got, " ") != want {
		r.Fatalf("%s has %q, want %q", bucket, got, want)
	}
}

// fillSource creates a bucket at the source, in which each object holds its path.
func (r *rig) fillSource(bucket, keys string) {
	r.Put(r.old, bucket, "")
	for key := range strings.FieldsSeq(keys) {
		r.Put(r.old, bucket+"/"+key, bucket+"/"+key)
	}
}

func deleteWithinSelection(r *rig) {
	const keys = "a/1 a/2.tmp a/keep/3 a2/1 b/1"
	r.fillSource("within", keys)
	r.migrate(0, "--bucket=within")
	for key := range strings.FieldsSeq(keys) {
		r.Remove(r.old, "within/"+key, "")
	}
	r.migrateFrom(0, "old/within/a", "--delete", "--overwrite", "--exclude=*.tmp", "--exclude=keep/")
	r.hasKeys("within", "a/2.tmp a/keep/3 a2/1 b/1")
	r.migrateFrom(0, "old/within", "--delete", "--prefix=a", "--exclude=within/a/*")
	r.hasKeys("within", "a/2.tmp a/keep/3 b/1")
	r.Mentions(r.migrateFrom(1, "old/within/typo", "--to=never"), `no key that starts with "typo/"`)
	if exists, err := r.new.BucketExists(r.Context(), "never"); exists || err != nil {
		r.Errorf("a mistyped folder created a bucket: %t, %v", exists, err)
	}
	r.migrate(2, "--to=one")
}

func folderWithoutKeys(r *rig) {
	r.fillSource("slips", "set/file")
	r.Put(r.new, "in-use", "")
	r.Put(r.new, "in-use/v1/ours", "x")
	for _, args := range [][]string{{"old/slips/typo", "--to=in-use/v1"}, {"old/slips/set/file"}, {"old/slips/set/file", "--listed-only"}} {
		r.Mentions(r.migrateFrom(1, args[0], args[1:]...), "no key that starts with")
	}
	r.migrateFrom(0, "old/slips", "--prefix=set/file", "--to=in-use/v1")
	r.hasKeys("in-use", "v1/ours v1/set/file")
}

func prefixOnlySelects(r *rig) {
	r.fillSource("sliced", "set/train/a1 set/train/a2 set/val/a1")
	r.migrateFrom(0, "old/sliced/set", "--prefix=train/a", "--to=slices/v1")
	r.hasKeys("slices", "v1/train/a1 v1/train/a2")
	r.Remove(r.old, "sliced/set/train/a1", "")
	r.Remove(r.old, "sliced/set/train/a2", "")
	r.migrateFrom(0, "old/sliced/set", "--prefix=train/a", "--to=slices/v1", "--delete", "--exclude=train/a1")
	r.hasKeys("slices", "v1/train/a1")
}

func subfolder(r *rig) {
	r.fillSource("nested", "set/train/1 set/train/2")
	r.migrateFrom(0, "old/nested/set", "--to=nests/v1")
	r.Put(r.old, "nested/set/train/1", "edited")
	r.migrateFrom(0, "old/nested/set/train", "--to=nests/v1/train")
	r.holds("nests/v1/train/1", "", "edited")
	r.migrateFrom(0, "old/nested/set", "--to=nests/v1", "--finish")
	r.Remove(r.new, "nests/v1/train/2", "")
	r.migrateFrom(1, "old/nested/set/train", "--to=nests/v1/train")
	r.migrateFrom(0, "old/nested/set/train", "--to=nests/v2/train")
	r.hasKeys("nests", "v1/train/1 v2/train/1 v2/train/2")
}

func patternAndBucketName(r *rig) {
	r.fillSource("testdata", "k test1 testdata/1")
	r.Mentions(r.refused("--bucket=testdata", "--exclude=testdata/"), "testdata/testdata/")
	r.migrateFrom(0, "old/testdata", "--exclude=test*")
	r.hasKeys("testdata", "k")
	r.migrateFrom(0, "old/testdata", "--exclude=testdata/testdata/")
	r.hasKeys("testdata", "k test1")
}

// The source enables versioning after the first run, so the later ones need --current.
func currentWithoutVersioning(r *rig) {
	r.fillSource("late", "deleted plain tagged")
	r.migrateFrom(0, "old/late", "--to=late-flat")
	r.Set(r.new, "late-flat/tagged", "tagging", stores.TagSet("by", "us"))
	r.Check(r.old.EnableVersioning(r.Context(), "late"))
	r.Put(r.old, "late/plain", "new")
	r.Put(r.old, "late/tagged", "new")
	r.Remove(r.old, "late/deleted", "")
	r.Mentions(r.migrateFrom(1, "old/late", "--to=late-flat", "--current"), "its tags may have been changed here")
	r.holds("late-flat/tagged", "tagging", "us")
	r.holds("late-flat/plain", "", "new")
	r.migrateFrom(0, "old/late", "--to=late-flat", "--current", "--delete")
	r.hasKeys("late-flat", "plain tagged")
	r.holds("late-flat/tagged", "", "new")
}

func sharedBucket(r *rig) {
	r.fillSource("speech", "README train/1 val/1")
	r.fillSource("images", "README train/2")
	r.PutParts(r.old, "images", "train/parts", 9)
	r.Set(r.old, "speech", "policy", fmt.Sprintf(publicRead, "speech"))
	r.Set(r.old, "speech", "lifecycle", fmt.Sprintf(expireAfter, 30, ""))
	r.Put(r.new, "sets", "")
	r.Put(r.new, "sets/train/ours", "x")
	r.Set(r.new, "sets", "tagging", stores.TagSet("team", "vision"))
	all := []string{"--to=sets", "--delete", "--overwrite"}
	r.migrateFrom(0, "old/speech", all...)
	r.Mentions(r.migrateFrom(1, "old/images", all...), "images/README", "another source's object")
	r.holds("sets/README", "", "speech/README")
	r.migrateFrom(0, "old/images/train", "--to=s3://sets/images/", "--finish")
	r.hasKeys("sets", "README images/2 images/parts train/1 train/2 train/ours train/parts val/1")

	r.Remove(r.old, "speech/train/1", "")
	r.Put(r.old, "speech/README", "edited")
	r.migrateFrom(0, "old/speech", all...)
	r.hasKeys("sets", "README images/2 images/parts train/2 train/ours train/parts val/1")
	r.holds("sets/README", "", "edited")
	r.holds("sets", "tagging", "vision")
	if policy, err := r.new.GetBucketPolicy(r.Context(), "sets"); policy != "" || err != nil {
		r.Errorf("the source's policy reached the shared bucket: %s, %v", policy, err)
	}

	// Nor does a whole bucket of that name impose its settings, or remove the others' copies.
	r.fillSource("sets", "own")
	r.Set(r.old, "sets", "policy", fmt.Sprintf(publicRead, "sets"))
	r.migrateFrom(1, "old/sets")
	r.Mentions(r.migrateFrom(3, "old/sets", "--overwrite", "--delete"), "would apply to other objects")
	r.hasKeys("sets", "README images/2 images/parts own train/2 train/ours train/parts val/1")

	r.VersionedBucket(r.old, "history")
	r.Put(r.old, "history/k", "x")
	r.Mentions(r.migrateFrom(1, "old/history", "--to=sets"), "--current")
	r.migrateFrom(0, "old/history", "--to=sets", "--current")
	if v, err := r.new.GetBucketVersioning(r.Context(), "sets"); v.Status != "" || err != nil {
		r.Errorf("the shared bucket's versioning is %q, %v", v.Status, err)
	}
}

func folderByFolder(r *rig) {
	r.VersionedBucket(r.old, "staged")
	for _, key := range []string{"a/k", "a/k", "b/k", "c/k"} {
		r.Put(r.old, "staged/"+key, key)
	}
	r.Set(r.old, "staged", "lifecycle", fmt.Sprintf(expireAfter, 30, ""))
	r.migrateFrom(0, "old/staged/a/")
	r.migrateFrom(0, "old/staged/b", "--finish")
	r.Remove(r.new, "staged/b/k", r.oldestVersion("staged", "b/k"))
	r.migrateFrom(1, "old/staged/b")
	r.Mentions(r.migrateFrom(0, "old/staged", "--delete"), "its prefix was finished", "versions 1 ", "Already here  2;")
	r.hasKeys("staged", "a/k a/k c/k")
	r.holds("staged", "lifecycle", "<Days>30<")
	r.migrateFrom(1, "old/staged/b")
}

func currentVersions(r *rig) {
	r.VersionedBucket(r.old, "current")
	for _, key := range []string{"k", "k", "deleted", "later"} {
		r.Put(r.old, "current/"+key, key)
	}
	r.Remove(r.old, "current/deleted", "")
	flat := []string{"--bucket=current", "--current", "--to=flat", "--delete"}
	r.migrate(0, flat...)
	r.hasKeys("flat", "k later")
	r.migrate(0, "--bucket=current")
	r.settled(0, "--bucket=current", "--current", "--delete")

	r.Put(r.old, "current/k", "3")
	r.Remove(r.old, "current/later", "")
	r.migrate(0, flat...)
	r.hasKeys("flat", "k")
	r.holds("flat/k", "", "3")
	r.settled(0, flat...)

	// The history that a full run copied is outside the selection, and the next full run adopts the copy.
	r.Mentions(r.migrate(3, "--bucket=current", "--current", "--delete", "--overwrite"), "current/later", "without --current")
	r.hasKeys("current", "deleted deleted k k k later")
	if c := r.counted(0, "--bucket=current", "--delete"); c != (counts{Markers: 1}) {
		r.Errorf("%+v, want one marker", c)
	}
	r.same("current")
}

func publicSource(r *rig) {
	r.LockedBucket(r.old, "open")
	for _, key := range []string{"set/1", "set/1", "set/a b+c", "set/gone", "other/1"} {
		r.Put(r.old, "open/"+key, key)
	}
	r.PutParts(r.old, "open", "set/parts", 5<<20, 9)
	public := r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if q.Header.Get("Authorization") != "" || strings.Contains(q.URL.RawQuery, "Signature") {
			r.Errorf("%s is signed", q.URL.Path)
		}
		pass.ServeHTTP(w, q)
	})
	source, flags := public.old.URL+"/open/set", []string{"--anonymous", "--to=arrived/v1", "--delete", "--verify"}
	r.migrateFrom(2, source)
	r.Mentions(r.migrateFrom(1, source, flags...), "Access Denied")
	r.Set(r.old, "open", "policy", fmt.Sprintf(publicListing, "open"))
	r.Mentions(r.migrateFrom(0, source, flags...), "only current ones are copied", "Read back     4")
	r.hasKeys("arrived", "v1/1 v1/a b+c v1/gone v1/parts")

	r.Remove(r.old, "open/set/gone", "")
	r.Put(r.old, "open/set/1", "edited")
	r.Set(r.new, "arrived/v1/parts", "tagging", stores.TagSet("seen", "yes"))
	r.migrateFrom(0, source, append(flags, "--overwrite")...)
	r.hasKeys("arrived", "v1/1 v1/a b+c v1/parts")
	r.holds("arrived/v1/1", "", "edited")
	r.holds("arrived/v1/parts", "tagging", "seen") // the source's tags and locks are unknown, not absent
}

func readOnlyKey(r *rig) {
	r.fillSource("vendor", "k")
	r.Check(os.WriteFile(r.Home+"/reader.json", minioPolicy("Allow GetObject vendor/*", "Allow ListBucket vendor"), 0o600))
	r.mc("admin", "policy", "create", "old", "reader", "reader.json")
	r.mc("admin", "user", "add", "old", "reader", "reader-secret")
	r.mc("admin", "policy", "attach", "old", "reader", "--user=reader")
	reader := *r
	reader.old.AccessKey, reader.old.SecretKey = "reader", "reader-secret"
	r.Mentions(reader.migrate(1, "--bucket=vendor"), "--current and --to")
	flags := []string{"--bucket=vendor", "--to=vendor", "--current"}
	r.Mentions(reader.migrate(1, flags...), "--listed-only")
	reader.settled(0, append(flags, "--listed-only", "--verify")...)
	r.settled(0, "--bucket=vendor", "--delete")
	r.same("vendor")
}

func ruleHere(r *rig) {
	r.fillSource("ancient", "logs/1 data/1")
	r.Put(r.new, "scratch", "")
	r.Set(r.new, "scratch", "lifecycle", fmt.Sprintf(expireAfter, 30, ""))
	aged := r.aged()
	r.Mentions(aged.migrate(1, "--bucket=ancient", "--to=scratch"), "ancient/logs/1", `rule "logs" here would delete it`)
	r.hasKeys("scratch", "data/1")
	aged.migrate(0, "--bucket=ancient", "--to=scratch", "--new-times")
	r.hasKeys("scratch", "data/1 logs/1")
}

func hiddenFolder(r *rig) {
	r.fillSource("below", "a a/b/1 a/b/1/x a/c/1 d/1 d/1/x d/2 e/1 e/1/x")
	r.migrateFrom(0, "old/below/a/b")
	r.migrateFrom(0, "old/below/d", "--exclude=d/1")
	r.hasKeys("below", "a/b/1 a/b/1/x d/1/x d/2")
}

func TestNewerChecksumsAreKept(t *testing.T) {
	t.Parallel()
	r := &rig{Rig: stores.New(t)}
	_, r.old = r.StartCluster()
	r.cluster, r.new = r.StartCluster()
	r.Put(r.old, "sums", "")
	algorithms := []minio.ChecksumType{minio.ChecksumSHA512, minio.ChecksumMD5, minio.ChecksumXXHash64,
		minio.ChecksumXXHash3, minio.ChecksumXXHash128}
	for _, a := range algorithms {
		r.Put(r.old, "sums/"+a.String(), "x", a.Key(), a.EncodeToString([]byte("x")))
	}
	r.putMarked(r.old, "sums/parts", twoParts, minio.PutObjectOptions{Checksum: minio.ChecksumSHA512})
	r.migrate(0)
	for _, a := range algorithms {
		r.sameChecksum("sums/"+a.String(), a.Key())
	}
	r.sameChecksum("sums/parts", minio.ChecksumSHA512.Key())
}
