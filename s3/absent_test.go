package s3

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/iam"
)

func TestEveryAbsentSettingCanBeReadAndDeleted(t *testing.T) {
	s := startTeam(t)
	const metadataCode, idCode = "MetadataConfigurationNotFound", "NoSuchConfiguration"
	codes := map[string]string{
		"replication": "ReplicationConfigurationNotFoundError", "website": "NoSuchWebsiteConfiguration",
		"metadataTable": metadataCode, "metadataConfiguration": metadataCode,
		"analytics id": idCode, "intelligent-tiering id": idCode, "inventory id": idCode, "metrics id": idCode}
	for _, op := range operations() {
		readsOrDeletes := op.method == http.MethodGet || op.method == http.MethodDelete
		if op.level == onBucket && readsOrDeletes && op.handle == nil && op.name != "CreateSession" {
			t.Errorf("%s is not served", op.name)
		}
		if op.note != absentNote {
			continue
		}
		call := reflect.ValueOf(s.sdk(s.root)).MethodByName(op.name)
		input := reflect.New(call.Type().In(1)).Elem()
		fillInput(input, "")
		input.Elem().FieldByName("ExpectedBucketOwner").SetZero()
		err, _ := call.Call([]reflect.Value{reflect.ValueOf(t.Context()), input})[1].Interface().(error)
		if code := codes[op.query]; code != "" && op.method == http.MethodGet {
			s.fails(code)(nil, err)
		} else {
			s.check(nil, err)
		}
		s.expect(s.root, "NoSuchBucket", op.method+" /absent?"+strings.ReplaceAll(op.query, " ", "&"), "")
	}
}

func TestAnAbsentFeatureCanBeTurnedOffButNotOn(t *testing.T) {
	s := startTeam(t)
	for _, c := range []struct{ query, root, on string }{
		{"abac", "AbacStatus", "<Status>Enabled</Status>"},
		{"accelerate", "AccelerateConfiguration", "<Status>Enabled</Status><Status>Suspended</Status>"},
		{"default-storage-class", "DefaultStorageClassConfiguration", "<DefaultStorageClass>INTELLIGENT_TIERING</DefaultStorageClass>"},
		{"logging", "BucketLoggingStatus", "<LoggingEnabled><TargetBucket>logs</TargetBucket></LoggingEnabled>"},
		{"notification", "NotificationConfiguration", "<EventBridgeConfiguration/>"},
		{"requestPayment", "RequestPaymentConfiguration", "<Payer>Requester</Payer>"},
	} {
		off := string(s.expect(s.root, "(200)", "GET /bucket?"+c.query, "").body)
		s.expect(s.root, "(200)", "PUT /bucket?"+c.query, off)
		s.expect(s.root, "NoSuchBucket", "PUT /absent?"+c.query, off)
		s.expect(s.root, "NotImplemented", "PUT /bucket?"+c.query, fmt.Sprintf("<%s>%s</%[1]s>", c.root, c.on))
		s.expect(s.root, "MalformedXML", "PUT /bucket?"+c.query, "<Other/>")
	}
	for element, code := range map[string]string{"<MFADelete>Disabled</MFADelete>": "(200)",
		"<ExcludeFolders>false</ExcludeFolders>":                        "(200)",
		"<MFADelete>Enabled</MFADelete><MfaDelete>Disabled</MfaDelete>": "NotImplemented"} {
		s.expect(s.root, code, "PUT /bucket?versioning",
			"<VersioningConfiguration><Status>Enabled</Status>"+element+"</VersioningConfiguration>")
	}
}

func TestTheSDKReadsAndSetsTheStandardClass(t *testing.T) {
	s := startTeam(t)
	got, err := s.sdk(s.root).GetBucketDefaultStorageClass(t.Context(), &awss3.GetBucketDefaultStorageClassInput{Bucket: new("bucket")})
	if err != nil || got.DefaultStorageClassConfiguration.DefaultStorageClass != "STANDARD" {
		t.Fatalf("got %+v, %v", got, err)
	}
	s.check(s.sdk(s.root).PutBucketDefaultStorageClass(t.Context(), &awss3.PutBucketDefaultStorageClassInput{
		Bucket: new("bucket"), DefaultStorageClassConfiguration: got.DefaultStorageClassConfiguration}))
}

func TestDeletedOwnershipControlsReadAsAbsent(t *testing.T) {
	const target = " /bucket?ownershipControls"
	s := startTeam(t)
	controls := string(s.expect(s.root, "(200)", "GET"+target, "").body)
	for range 2 {
		s.expect(s.root, "(204)", "DELETE"+target, "")
		s.expect(s.root, "OwnershipControlsNotFoundError", "GET"+target, "")
	}
	s.expect(s.root, "AccessControlListNotSupported", "PUT /bucket/key", "", "x-amz-acl", "public-read")
	s.expect(s.root, "(200)", "PUT"+target, controls)
	s.expect(s.root, "(200)", "GET"+target, "")
}

func TestCreateBucketStoresTagsForACallerWhoMayTag(t *testing.T) {
	s := startTeam(t)
	create := func(who *iam.Identity, bucket, key string) (any, error) {
		return s.sdk(who).CreateBucket(t.Context(), &awss3.CreateBucketInput{Bucket: &bucket,
			CreateBucketConfiguration: &types.CreateBucketConfiguration{Tags: []types.Tag{{Key: &key, Value: new("v")}}}})
	}
	owner := s.cluster.AddUser("ann", iam.Change{Attach: []string{"own-buckets"}})
	s.fails("AccessDenied")(create(s.user(allowing("s3:CreateBucket", "*")), "tagged", "team"))
	s.fails("InvalidTag")(create(owner, "tagged", "aws:reserved"))
	s.expect(s.root, "(404)", "HEAD /tagged", "")

	s.check(create(owner, "tagged", "team"))
	s.check(create(owner, "tagged", "team"))
	s.fails("BucketAlreadyOwnedByYou")(create(owner, "tagged", "other"))
	s.fails("BucketAlreadyExists")(create(s.root, "tagged", "other"))
	s.check(create(s.root, "bucket", "team")) // as after a failure between the two steps
	for _, bucket := range []string{"tagged", "bucket"} {
		if a := s.expect(s.root, "(200)", "GET /"+bucket+"?tagging", ""); a.element("Key") != "team" {
			t.Errorf("%s has the tags %s", bucket, a.body)
		}
	}

	s.serve(Config{}, func(deps *Deps) { deps.Engine = takenOver{s.store} })
	s.fails("BucketAlreadyExists")(create(owner, "taken", "team"))
	s.expect(s.root, "NoSuchTagSet", "GET /taken?tagging", "")
}

// takenOver is an engine in which each new bucket's name has already passed to root.
type takenOver struct{ teamEngine }

func (e takenOver) CreateBucket(ctx context.Context, name, _ string) error {
	return e.teamEngine.CreateBucket(ctx, name, iam.RootID)
}
