package s3

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/cluster"
	"objstore/iam"
	"objstore/internal/edge/arn"
	"objstore/metadata"
)

const putNotification, getNotification = "PUT /bucket?notification", "GET /bucket?notification"

type notifyingServer struct{ *teamServer }

func startNotifying(t *testing.T) notifyingServer { return notifyingServer{startTeam(t)} }

func (s notifyingServer) register(name string, kind arn.Kind, users ...string) {
	s.cluster.Exec(&cluster.Command{Op: cluster.OpPutTarget,
		Target: &cluster.Target{Name: name, Kind: kind, URL: "unused", Sealed: "unused", Users: users}})
}

func (s notifyingServer) refuses(who *iam.Identity, document, code, text string) {
	s.t.Helper()
	if a := s.expect(who, code, putNotification, document); !strings.Contains(a.element("Message"), text) {
		s.t.Errorf("no %q in %s", text, a.body)
	}
}

func notificationDocument(prefix string, targets ...string) string {
	var rules strings.Builder
	for i, name := range targets {
		fmt.Fprintf(&rules, "<QueueConfiguration><Id>%d</Id><Queue>%s</Queue><Event>s3:ObjectCreated:*</Event><Filter><S3Key>"+
			"<FilterRule><Name>prefix</Name><Value>%s</Value></FilterRule></S3Key></Filter></QueueConfiguration>", i, name, prefix)
	}
	return "<NotificationConfiguration>" + rules.String() + "</NotificationConfiguration>"
}

func TestNotificationRulesReadBackAsTheyWerePut(t *testing.T) {
	s := startNotifying(t)
	s.register("a", arn.Webhook)
	s.register("b", arn.NATS)
	events := []types.Event{"s3:ObjectRemoved:*", "s3:LifecycleExpiration:Delete"}
	filter := &types.NotificationConfigurationFilter{Key: &types.S3KeyFilter{
		FilterRules: []types.FilterRule{{Name: "prefix", Value: new("<ü> &/")}, {Name: "suffix", Value: new(".jpg")}}}}
	for _, want := range []types.NotificationConfiguration{{
		QueueConfigurations: []types.QueueConfiguration{
			{Id: new("1"), QueueArn: new("arn:objstore:sqs::b:nats"), Events: events, Filter: filter},
			{Id: new("2"), QueueArn: new("arn:minio:sqs:us-east-1:A:webhook"), Events: events},
			{Id: new("3"), QueueArn: new("b"), Events: events}},
		TopicConfigurations:          []types.TopicConfiguration{{Id: new("4"), TopicArn: new("a"), Events: events}},
		LambdaFunctionConfigurations: []types.LambdaFunctionConfiguration{{Id: new("5"), LambdaFunctionArn: new("a"), Events: events}},
	}, {}} {
		s.check(s.sdk(s.root).PutBucketNotificationConfiguration(t.Context(), &awss3.PutBucketNotificationConfigurationInput{
			Bucket: new("bucket"), NotificationConfiguration: &want, SkipDestinationValidation: new(true)}))
		got, err := s.sdk(s.root).GetBucketNotificationConfiguration(t.Context(), &awss3.GetBucketNotificationConfigurationInput{Bucket: new("bucket")})
		s.check(got, err)
		if !reflect.DeepEqual(want, types.NotificationConfiguration{QueueConfigurations: got.QueueConfigurations,
			TopicConfigurations: got.TopicConfigurations, LambdaFunctionConfigurations: got.LambdaFunctionConfigurations}) {
			t.Errorf("got %s", s.expect(s.root, "(200)", getNotification, "").body)
		}
	}
	s.takeEvents()
	s.expect(s.root, "(200)", putNotification, notificationDocument("", "a"))
	s.expectAudit("changed bucket PutBucketNotificationConfiguration: " + notificationDocument("", "a"))
}

func TestNotificationRulesNeedTheActionAndAGrantForEachTarget(t *testing.T) {
	s := startNotifying(t)
	writer, reader := s.user(allowing("s3:PutBucketNotification", "*")), s.user(allowing("s3:GetBucketNotification", "*"))
	s.register("granted", arn.Webhook, writer.ID, reader.ID)
	s.register("private", arn.Webhook)
	s.expect(reader, "AccessDenied", putNotification, notificationDocument("", "granted"))
	s.expect(writer, "(200)", putNotification, notificationDocument("", "granted"))
	s.refuses(writer, notificationDocument("", "granted", "private"), "AccessDenied", "no grant for target")
	log, err := s.store.ChangeLog(t.Context(), "bucket")
	s.check(log, err)
	if len(log.Subscribers) != 1 || log.Subscribers[0].Author != writer.ID {
		t.Errorf("the subscribers are %+v", log.Subscribers)
	}
}

func TestNotificationRulesHonorADenyOfListing(t *testing.T) {
	s := startNotifying(t)
	user := s.user(allowing("s3:*", "*"), denying("s3:ListBucket", "bucket", onCondition("StringNotLike", "s3:prefix", "mine/*")))
	s.register("hook", arn.Webhook, user.ID)
	s.refuses(user, notificationDocument("", "hook"), "AccessDenied", "s3:ListBucket")
	s.expect(user, "(200)", putNotification, notificationDocument("mine/", "hook"))
	s.expect(user, "(200)", putNotification, notificationDocument(""))
}

func TestNotificationRulesAreRefusedWithTheirCause(t *testing.T) {
	s := startNotifying(t)
	s.register("dr", arn.S3)
	var names []string
	for i := range metadata.MaxNotificationSubscribers + 1 {
		names = append(names, fmt.Sprint("t", i))
		s.register(names[i], arn.Webhook)
	}
	s.refuses(s.root, notificationDocument("", "dr"), "InvalidArgument", "--webhook")
	s.refuses(s.root, notificationDocument("", "typo"), "InvalidArgument", "target list")
	s.refuses(s.root, notificationDocument("", names...), "InvalidArgument", "17 targets")
	s.refuses(s.root, notificationDocument(strings.Repeat("'", 800), names[1:]...), "InvalidArgument", "limit is 65536")
	s.refuses(s.root, "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>", "NotImplemented", "EventBridge")
	s.refuses(s.root, "<Other/>", "MalformedXML", "Other")
	s.expect(s.root, "(200)", putNotification, notificationDocument(strings.Repeat("'", 750), names[1:]...))
	s.expect(s.root, "(200)", putNotification, string(s.expect(s.root, "(200)", getNotification, "").body))
	s.expect(s.root, "NoSuchBucket", "PUT /absent?notification", notificationDocument(""))
}
