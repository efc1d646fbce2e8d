package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"net/http"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/minio/minio-go/v7"
	miniocreds "github.com/minio/minio-go/v7/pkg/credentials"
	ilm "github.com/minio/minio-go/v7/pkg/lifecycle"

	"objstore/erasure"
	"objstore/metadata"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/shard/shardtest"
)

// watchedStatus is the real engine, but counts the reads of a bucket's settings and can make them fail.
type watchedStatus struct {
	*object.Engine
	reads atomic.Int64
	fail  atomic.Bool
}

func (w *watchedStatus) BucketStatus(ctx context.Context, bucket string) (metadata.BucketStatus, error) {
	w.reads.Add(1)
	if w.fail.Load() {
		return metadata.BucketStatus{}, errors.New("injected")
	}
	return w.Engine.BucketStatus(ctx, bucket)
}

func startLifecycleServer(t *testing.T) (*testServer, *watchedStatus) {
	t.Helper()
	profile := erasure.Profile{K: 2, M: 1}
	source := objecttest.NewSource(profile, profile.N())
	engine := newEngine(t, source, objecttest.NewRouter(source), shardtest.NewCluster(profile.N()))
	buckets := &watchedStatus{Engine: engine}
	return serveEngine(t, buckets), buckets
}

func (ts *testServer) putLifecycleRule(t *testing.T, code, rule string) answer {
	t.Helper()
	body := "<LifecycleConfiguration><Rule><Status>Enabled</Status>" + rule + "</Rule></LifecycleConfiguration>"
	sum := md5.Sum([]byte(body))
	return ts.expectCode(t, code, "PUT", "/bucket?lifecycle", body, "Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
}

func TestLifecycleRulesRoundTripThroughTheAWSSDK(t *testing.T) {
	ts, _ := startLifecycleServer(t)
	client, get := awsClient(t, ts), &awss3.GetBucketLifecycleConfigurationInput{Bucket: new("bucket")}
	on := types.ExpirationStatusEnabled
	rules := []types.LifecycleRule{
		{ID: new("all"), Status: on, Filter: &types.LifecycleRuleFilter{}, Expiration: &types.LifecycleExpiration{ExpiredObjectDeleteMarker: new(true)},
			NoncurrentVersionExpiration:    &types.NoncurrentVersionExpiration{NoncurrentDays: aws.Int32(2), NewerNoncurrentVersions: aws.Int32(3)},
			AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: aws.Int32(7)}},
		{ID: new("<empty prefix>"), Status: types.ExpirationStatusDisabled, Filter: &types.LifecycleRuleFilter{Prefix: new("")},
			Expiration: &types.LifecycleExpiration{Date: new(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))}},
		{ID: new("and"), Status: on, Expiration: &types.LifecycleExpiration{Days: aws.Int32(30)}, Filter: &types.LifecycleRuleFilter{And: &types.LifecycleRuleAndOperator{
			Prefix: new("a&b/"), Tags: []types.Tag{{Key: new("z"), Value: new("")}, {Key: new("a"), Value: new("ü")}}, ObjectSizeGreaterThan: aws.Int64(0)}}},
	}
	for sent, want := range map[types.TransitionDefaultMinimumObjectSize]string{"": "all_storage_classes_128K", "varies_by_storage_class": "varies_by_storage_class"} {
		if _, err := client.PutBucketLifecycleConfiguration(t.Context(), &awss3.PutBucketLifecycleConfigurationInput{Bucket: get.Bucket,
			LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: rules}, TransitionDefaultMinimumObjectSize: sent}); err != nil {
			t.Fatal(err)
		}
		got, err := client.GetBucketLifecycleConfiguration(t.Context(), get)
		if err != nil || !reflect.DeepEqual(got.Rules, rules) || string(got.TransitionDefaultMinimumObjectSize) != want {
			t.Fatalf("%+v, %v", got, err)
		}
	}
	for range 2 {
		if _, err := client.DeleteBucketLifecycle(t.Context(), &awss3.DeleteBucketLifecycleInput{Bucket: get.Bucket}); err != nil {
			t.Fatal(err)
		}
		if _, err := client.GetBucketLifecycleConfiguration(t.Context(), get); apiCode(err) != "NoSuchLifecycleConfiguration" {
			t.Fatal(err)
		}
	}
}

func TestLifecycleRulesRoundTripThroughMinioGo(t *testing.T) {
	ts, _ := startLifecycleServer(t)
	s := signer()
	client, err := minio.New(strings.TrimPrefix(ts.URL, "http://"), &minio.Options{Creds: miniocreds.NewStaticV4(s.AccessKey, s.Secret, ""), Region: DefaultRegion})
	if err != nil {
		t.Fatal(err)
	}
	rules := []ilm.Rule{
		{ID: "a", Status: "Enabled", Expiration: ilm.Expiration{Days: 3}},
		{ID: "b", Status: "Enabled", Expiration: ilm.Expiration{DeleteMarker: true}, NoncurrentVersionExpiration: ilm.NoncurrentVersionExpiration{NewerNoncurrentVersions: 2}},
		{ID: "c", Status: "Enabled", Expiration: ilm.Expiration{Days: 1}, RuleFilter: ilm.Filter{And: ilm.And{Tags: []ilm.Tag{{Key: "k", Value: "v"}}, ObjectSizeLessThan: 5}}},
	}
	if err := client.SetBucketLifecycle(t.Context(), "bucket", &ilm.Configuration{Rules: rules}); err != nil {
		t.Fatal(err)
	}
	first := ts.expectOK(t, "GET", "/bucket?lifecycle", "")
	got, err := client.GetBucketLifecycle(t.Context(), "bucket") // mc reads the rules, edits them and puts them again
	if err == nil {
		err = client.SetBucketLifecycle(t.Context(), "bucket", got)
	}
	if err != nil || len(got.Rules) != 3 || got.Rules[2].RuleFilter.And.ObjectSizeLessThan != 5 {
		t.Fatalf("%+v, %v", got, err)
	}
	ts.expectContent(t, "/bucket?lifecycle", string(first.body))
}

func TestARefusedLifecycleConfigurationChangesNothing(t *testing.T) {
	ts, buckets := startLifecycleServer(t)
	ts.putLifecycleRule(t, "(200)", "<Expiration><Days>3</Days></Expiration>")
	for code, rule := range map[string]string{"NotImplemented": "<Transition/>", "MalformedXML": "<Filter><Suffix>a</Suffix></Filter>",
		"InvalidArgument": "<Expiration><Days>0</Days></Expiration>", "InvalidRequest": ""} {
		if a := ts.putLifecycleRule(t, code, rule); !strings.HasPrefix(a.element("Message"), "Lifecycle rule 1: ") {
			t.Errorf("%s", a.body)
		}
	}
	ts.expectCode(t, "InvalidRequest", "PUT", "/bucket?lifecycle", "<LifecycleConfiguration/>") // no checksum
	ts.expectCode(t, "NoSuchBucket", "DELETE", "/absent?lifecycle", "")
	if a := ts.expectOK(t, "GET", "/bucket?lifecycle", ""); a.element("Days") != "3" {
		t.Errorf("%s", a.body)
	}
	if err := buckets.ConfigureBucket(t.Context(), "bucket", metadata.SetLifecycle, metadata.BucketSettings{Lifecycle: []byte{2}}); err != nil {
		t.Fatal(err)
	}
	ts.expectCode(t, "InternalError", "GET", "/bucket?lifecycle", "") // unreadable rules are not absent
	ts.expectOK(t, "PUT", "/bucket/key", "data")
}

func TestExpirationHeaderCostsNoQueryAndNeverFailsARequest(t *testing.T) {
	ts, buckets := startLifecycleServer(t)
	expect := func(want string, reads int64, method, target string, headers ...string) {
		t.Helper()
		before := buckets.reads.Load()
		got := ts.expectOK(t, method, target, "", headers...).Header.Get("X-Amz-Expiration")
		if n := buckets.reads.Load() - before; got != want || n != reads {
			t.Errorf("%s %s: %q after %d reads of the rules, expected %q after %d", method, target, got, n, want, reads)
		}
	}
	expect("", 0, "PUT", "/bucket/plain")
	rule := `<ID>a "b"</ID><Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter><Expiration><Date>2030-01-01</Date></Expiration>`
	ts.putLifecycleRule(t, "(200)", rule)
	const header = `expiry-date="Tue, 01 Jan 2030 00:00:00 GMT", rule-id="a%20%22b%22"`
	buckets.fail.Store(true)
	expect("", 1, "PUT", "/bucket/tagged", "X-Amz-Tagging", "k=v")
	buckets.fail.Store(false)
	expect(header, 1, "GET", "/bucket/tagged")
	expect(header, 0, "HEAD", "/bucket/tagged")
	expect(header, 0, "PUT", "/bucket/tagged", "X-Amz-Tagging", "k=v")
	expect(header, 0, "PUT", "/bucket/copy", "X-Amz-Copy-Source", "bucket/tagged")
	expect("", 0, "GET", "/bucket/plain")
	ts.putLifecycleRule(t, "(200)", strings.Replace(rule, "2030-01-01", "2030-01-02", 1))
	expect(strings.Replace(header, "Tue, 01", "Wed, 02", 1), 1, "HEAD", "/bucket/tagged")
	ts.expectCode(t, "(204)", "DELETE", "/bucket?lifecycle", "")
	expect("", 0, "HEAD", "/bucket/tagged")
}

func TestMultipartUploadsShowTheirAbortDateAndExpiration(t *testing.T) {
	ts, _ := startLifecycleServer(t)
	ts.putLifecycleRule(t, "(200)", "<ID>r</ID><Filter><And><Prefix>tmp/</Prefix></And></Filter><AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation></AbortIncompleteMultipartUpload>"+
		"<Expiration><Days>5</Days></Expiration>")
	began := time.Now()
	inDays := func(date string, days int) bool {
		due, err := http.ParseTime(date)
		from := due.AddDate(0, 0, -days)
		return err == nil && due.Hour() == 0 && from.After(began) && !from.AddDate(0, 0, -1).After(time.Now())
	}
	created := ts.expectOK(t, "POST", "/bucket/tmp/a?uploads", "")
	for _, a := range []answer{created, ts.expectOK(t, "GET", "/bucket/tmp/a?uploadId="+created.element("UploadId"), "")} {
		if !inDays(a.Header.Get("X-Amz-Abort-Date"), 2) || a.Header.Get("X-Amz-Abort-Rule-Id") != "r" {
			t.Errorf("%s: %v", a.Request.Method, a.Header)
		}
	}
	if a := ts.expectOK(t, "POST", "/bucket/other?uploads", ""); a.Header.Get("X-Amz-Abort-Date") != "" {
		t.Errorf("%v", a.Header)
	}
	header := ts.uploadParts(t, "/bucket/tmp/b", "CRC32", []byte("data")).Header.Get("X-Amz-Expiration")
	if !inDays(strings.TrimSuffix(strings.TrimPrefix(header, `expiry-date="`), `", rule-id="r"`), 5) {
		t.Errorf("the completed upload expires at %q", header)
	}
}
