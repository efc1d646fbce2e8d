package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

// steppedClock is the wall clock plus the milliseconds in a file that is named after the process.
const steppedClock = `package %s

import ("os"; "strconv"; "time")

func steppedClock() int64 {
	b, _ := os.ReadFile(os.Getenv("CLOCK_STEPS") + "/" + strconv.Itoa(os.Getpid()))
	step, _ := strconv.ParseInt(string(b), 10, 64)
	return time.Now().UnixMilli() + step
}
`

// buildWithSteppedClock builds objstore with steppedClock as the clock that stamps entries and selects what expires. It
// uses a source overlay, because the real binary must have no way to change its clock.
func buildWithSteppedClock(t *testing.T) string {
	testenv.RequireE2E(t)
	dir, overlay := t.TempDir(), map[string]string{}
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		must.Succeed(t, os.WriteFile(path, content, 0o600))
		return path
	}
	for _, file := range []string{"../metadata/host/config.go", "../repair/lifecyclepass.go"} {
		source, err := os.ReadFile(file)
		clock := []byte("time.Now().UnixMilli()")
		if err != nil || !bytes.Contains(source, clock) {
			t.Fatalf("%s no longer calls %s: %v", file, clock, err)
		}
		pkg := filepath.Base(filepath.Dir(file))
		source = append(bytes.ReplaceAll(source, clock, []byte("steppedClock()")), "\nvar _ time.Time\n"...) // keeps the import in use
		overlay[file] = write(pkg+".go", source)
		overlay[filepath.Join(filepath.Dir(file), "steppedclock.go")] = write(pkg+"clock.go", fmt.Appendf(nil, steppedClock, pkg))
	}
	spec, err := json.Marshal(map[string]any{"Replace": overlay})
	must.Succeed(t, err)
	bin := filepath.Join(dir, "objstore")
	must.Succeed(t, testcluster.GoBuild("-overlay", write("overlay.json", spec), "-o", bin, "objstore/cmd/objstore"))
	return bin
}

// clockRig is three nodes whose clocks can be stepped, with one metadata group for all objects.
type clockRig struct {
	*cluster
	steps string
	s3    *s3.Client
}

func startClockRig(t *testing.T) *clockRig {
	steps := t.TempDir()
	c := startCluster(t, options{bin: buildWithSteppedClock(t), nodes: 3,
		env: append(patientEnv(), "CLOCK_STEPS="+steps, "OBJ_META_GROUPS=1", "OBJ_LIFECYCLE_DAY=1s", "OBJ_LIFECYCLE_INTERVAL=1s")})
	return &clockRig{cluster: c, steps: steps, s3: c.sdk(c.Nodes[0], 1)}
}

func (r *clockRig) setClock(name string, step time.Duration) {
	next := filepath.Join(r.steps, "next")
	err := os.WriteFile(next, []byte(strconv.FormatInt(step.Milliseconds(), 10)), 0o600)
	if err = errors.Join(err, os.Rename(next, filepath.Join(r.steps, strconv.Itoa(r.node(name).PID)))); err != nil {
		r.t.Fatal(err)
	}
}

func (r *clockRig) leader() (name string) {
	testwait.Await(r.t, "a leader", func() error {
		if name = metadataLeader(r.cluster); name == "" {
			return errors.New("there is none")
		}
		return nil
	})
	return name
}

// expect repeats a call until it gets a final answer, and checks its error code; "" is success.
func (r *clockRig) expect(what, code string, call func() (any, error)) {
	r.t.Helper()
	var err error
	testwait.Await(r.t, what, func() error {
		_, err = call()
		var reply interface{ HTTPStatusCode() int }
		if errors.As(err, &reply) && (reply.HTTPStatusCode()/100 == 4 || reply.HTTPStatusCode() == http.StatusNotImplemented) {
			return nil
		}
		return err
	})
	got := ""
	if refusal, ok := errors.AsType[smithy.APIError](err); ok {
		got = refusal.ErrorCode()
	}
	if got != code {
		r.t.Fatalf("%s: got %v, want the error code %q", what, err, code)
	}
}

func (r *clockRig) put(in s3.PutObjectInput) (version *string) {
	r.t.Helper()
	r.expect("PUT "+*in.Key, "", func() (any, error) {
		in.Body, in.ChecksumAlgorithm = strings.NewReader(*in.Key), types.ChecksumAlgorithmCrc32
		out, err := r.s3.PutObject(r.t.Context(), &in)
		if err == nil {
			version = out.VersionId
		}
		return out, err
	})
	return version
}

// createLockBucket creates a bucket with object lock, whose versions expire after some days of one second.
func (r *clockRig) createLockBucket(bucket *string, days int32, retention *types.ObjectLockRule) {
	ctx := r.t.Context()
	createBucket(r.t, r.sdk(r.Nodes[0], 5), *bucket)
	r.expect("PutBucketVersioning", "", func() (any, error) {
		return r.s3.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: "Enabled"}})
	})
	r.expect("PutObjectLockConfiguration", "", func() (any, error) {
		return r.s3.PutObjectLockConfiguration(ctx, &s3.PutObjectLockConfigurationInput{Bucket: bucket,
			ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: "Enabled", Rule: retention}})
	})
	rules := []types.LifecycleRule{{Status: "Enabled", Filter: &types.LifecycleRuleFilter{}, Expiration: &types.LifecycleExpiration{Days: &days},
		NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{NoncurrentDays: &days}}}
	r.expect("PutBucketLifecycleConfiguration", "", func() (any, error) {
		return r.s3.PutBucketLifecycleConfiguration(ctx, &s3.PutBucketLifecycleConfigurationInput{Bucket: bucket,
			LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: rules}})
	})
}

// awaitExpiry waits until lifecycle has removed a new version without a lock.
func (r *clockRig) awaitExpiry(bucket *string) {
	key := new("unlocked")
	version := r.put(s3.PutObjectInput{Bucket: bucket, Key: key})
	testwait.Await(r.t, "an unlocked version to expire", func() error {
		_, err := r.s3.HeadObject(r.t.Context(), &s3.HeadObjectInput{Bucket: bucket, Key: key, VersionId: version})
		if _, gone := errors.AsType[*types.NotFound](err); gone {
			return nil
		}
		return errors.Join(errors.New("it has not"), err)
	})
}

// checkTimes checks that a key's current version was created just now, and retained for a day.
func (r *clockRig) checkTimes(bucket, key *string) {
	r.t.Helper()
	r.expect("HEAD "+*key, "", func() (any, error) {
		out, err := r.s3.HeadObject(r.t.Context(), &s3.HeadObjectInput{Bucket: bucket, Key: key})
		if err == nil {
			created, until := aws.ToTime(out.LastModified), aws.ToTime(out.ObjectLockRetainUntilDate)
			if time.Since(created).Abs() > time.Hour || (time.Until(until)-24*time.Hour).Abs() > time.Hour {
				r.t.Errorf("%s was created at %s and is retained until %s", *key, created, until)
			}
		}
		return out, err
	})
}

func TestALockedVersionSurvivesAClockStepOnItsLeader(t *testing.T) {
	testcluster.Soak(t) // builds its own binary; metadata/host tests clock steps in CI
	t.Parallel()
	const tenYears = 10 * 365 * 24 * time.Hour
	r, ctx := startClockRig(t), t.Context()
	vault := new("vault")
	young := new("young")
	key := new("locked")
	r.createLockBucket(vault, 1, nil)
	r.createLockBucket(young, 30_000, &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: "COMPLIANCE", Days: aws.Int32(1)}})
	version := r.put(s3.PutObjectInput{Bucket: vault, Key: key, ObjectLockMode: "COMPLIANCE", ObjectLockRetainUntilDate: new(time.Now().Add(24 * time.Hour))})
	r.put(s3.PutObjectInput{Bucket: young, Key: new("first")})

	for i, step := range []time.Duration{tenYears, -tenYears, tenYears} {
		if i == 1 { // from here on, only two clocks are left
			r.kill(r.Nodes[2].Name)
			r.put(s3.PutObjectInput{Bucket: young, Key: new("after the election")})
		}
		leader := r.leader()
		r.setClock(leader, step)
		r.expect("DELETE by version ID", "AccessDenied", func() (any, error) {
			return r.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: vault, Key: key, VersionId: version, BypassGovernanceRetention: aws.Bool(true)})
		})
		fresh := new(fmt.Sprint("step ", i))
		r.put(s3.PutObjectInput{Bucket: young, Key: fresh})
		r.checkTimes(young, fresh)
		r.awaitExpiry(vault)
		r.checkTimes(young, new("first")) // it has not expired
		r.expect("DeleteBucket", "BucketNotEmpty", func() (any, error) { return r.s3.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: vault}) })
		r.expect("GET by version ID", "", func() (any, error) {
			out, err := r.s3.GetObject(ctx, &s3.GetObjectInput{Bucket: vault, Key: key, VersionId: version})
			if err != nil {
				return nil, err
			}
			defer out.Body.Close()
			got, err := digestOf(out.Body)
			if err == nil && got != digestBytes([]byte(*key)) {
				t.Errorf("the locked version reads as %s", got)
			}
			return out, err
		})
		r.setClock(leader, 0)
	}
}
