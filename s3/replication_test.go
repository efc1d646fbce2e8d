package s3

import (
	"context"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/minio/minio-go/v7"
	miniocreds "github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const putReplication = "PUT /bucket?replication"

// replicatingServer has versioning, and the target "dr". Only the bucket "copy" passes its probe.
type replicatingServer struct {
	*teamServer
	probes atomic.Int32
}

func (s *replicatingServer) ProbeReplication(_ context.Context, _ string, rule *metadata.ReplicationRule) error {
	s.probes.Add(1)
	if rule.Bucket != "copy" {
		return oerr.Errorf("probe", oerr.InvalidArgument, "the target has no bucket %s", rule.Bucket)
	}
	return nil
}

func startReplicating(t *testing.T) *replicatingServer {
	s := &replicatingServer{teamServer: startTeam(t)}
	s.serve(Config{}, func(d *Deps) { d.Targets, d.Replication = s.cluster.Authority, s })
	s.versioning("(200)", "Enabled")
	s.putTarget("dr", arn.S3)
	return s
}

func (s *replicatingServer) versioning(code, status string) {
	s.t.Helper()
	s.expect(s.root, code, "PUT /bucket?versioning", "<VersioningConfiguration><Status>"+status+"</Status></VersioningConfiguration>")
}

// putTarget gives a target a new address, which nothing contacts.
func (s *replicatingServer) putTarget(name string, kind arn.Kind, users ...string) {
	t := &cluster.Target{Name: name, Kind: kind, URL: "https://" + ident.New().String() + ".invalid", Sealed: "x", Users: users}
	if old := s.cluster.Source.View().Targets[name]; old != nil {
		t.Revision = old.Revision
	}
	s.cluster.Exec(&cluster.Command{Op: cluster.OpPutTarget, Target: t})
	s.store.source.Edit(func(v *cluster.View) { v.Targets = s.cluster.Source.View().Targets })
}

func (s *replicatingServer) state() metadata.ReplicationState {
	a, err := s.store.Replication(s.t.Context(), "bucket")
	s.check(a, err)
	return a.State
}

func (s *replicatingServer) refuses(who *iam.Identity, code, message, document string, headers ...string) {
	s.t.Helper()
	if a := s.expect(who, code, putReplication, document, headers...); !strings.Contains(a.element("Message"), message) {
		s.t.Errorf("got %s, expected %q", a.body, message)
	}
}

func (s *replicatingServer) expectStatus(key, want string) {
	s.t.Helper()
	for _, method := range []string{"HEAD", "GET"} {
		if got := s.expect(s.root, "(200)", method+" /bucket/"+key, "").Header.Get("X-Amz-Replication-Status"); got != want {
			s.t.Errorf("%s %s: the status is %q, expected %q", method, key, got, want)
		}
	}
}

func TestSDKReadsBackItsReplicationConfiguration(t *testing.T) {
	s := startReplicating(t)
	client, bucket := s.sdk(s.root), new("bucket")
	destination := &types.Destination{Bucket: new("arn:aws:s3:::copy"), StorageClass: "STANDARD", Metrics: &types.Metrics{Status: "Enabled"}}
	want := &types.ReplicationConfiguration{Role: new(arn.Format("dr", arn.S3)), Rules: []types.ReplicationRule{
		{Status: "Disabled", Filter: &types.ReplicationRuleFilter{}, Destination: destination},
		{ID: new("<a>"), Status: "Enabled", Priority: new(int32(0)), Destination: destination,
			Filter:                  &types.ReplicationRuleFilter{Prefix: new("")},
			DeleteMarkerReplication: &types.DeleteMarkerReplication{Status: "Enabled"},
			SourceSelectionCriteria: &types.SourceSelectionCriteria{SseKmsEncryptedObjects: &types.SseKmsEncryptedObjects{Status: "Enabled"}}}}}
	s.takeEvents()
	s.check(client.PutBucketReplication(t.Context(), &awss3.PutBucketReplicationInput{Bucket: bucket, ReplicationConfiguration: want}))
	if e := s.takeEvents(); len(e) != 1 || e[0].Outcome != audit.Changed || !strings.Contains(e[0].Detail, *want.Role) {
		t.Errorf("audited as %+v", e)
	}
	got, err := client.GetBucketReplication(t.Context(), &awss3.GetBucketReplicationInput{Bucket: bucket})
	s.check(got, err)
	if !reflect.DeepEqual(got.ReplicationConfiguration, want) {
		t.Errorf("got %+v, expected %+v", got.ReplicationConfiguration, want)
	}
	s.versioning("InvalidBucketState", "Suspended")
	for range 2 {
		s.check(client.DeleteBucketReplication(t.Context(), &awss3.DeleteBucketReplicationInput{Bucket: bucket}))
	}
	s.expect(s.root, "ReplicationConfigurationNotFoundError", "GET /bucket?replication", "")
	s.versioning("(200)", "Suspended")
	s.refuses(s.root, "InvalidRequest", "PutBucketVersioning", replicationDocument(""))
}

func TestReplicationNeedsAWorkingDestination(t *testing.T) {
	s := startReplicating(t)
	s.putTarget("hook", arn.Webhook)
	edit := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(replicationDocument("")) }
	s.refuses(s.root, "InvalidArgument", "--s3", edit("dr", "hook"))
	s.refuses(s.root, "InvalidArgument", "absent", edit("dr", "absent"))
	s.refuses(s.root, "InvalidArgument", "no bucket gone", edit("copy", "gone"))
	s.expect(s.root, "ReplicationConfigurationNotFoundError", "GET /bucket?replication", "")
	s.expect(s.root, "(200)", putReplication, edit("copy", "gone", "Enabled", "Disabled"))
}

func TestReplicationGivesItsAuthorNoNewRights(t *testing.T) {
	s := startReplicating(t)
	all, mine := replicationDocument(""), replicationDocument("<Prefix>mine/</Prefix>")
	user := s.user(allowing("s3:PutReplicationConfiguration s3:GetBucket*", "bucket"), allowing("s3:GetObject*", "bucket/mine/*"),
		allowing("s3:ListBucketVersions", "bucket", onCondition("StringLike", "s3:prefix", "m*")))
	s.takeEvents()
	s.refuses(user, "AccessDenied", "no grant for target", mine)
	if e := s.takeEvents(); len(e) != 1 || e[0].Outcome != audit.Denied {
		t.Errorf("audited as %+v", e)
	}
	session := func(req iam.SessionRequest) (*iam.Identity, []string) {
		c, err := s.cluster.Authority.NewSession(t.Context(), user, &req)
		s.check(c, err)
		return s.cluster.Identify(c.AccessKey, string(c.Token)), []string{"X-Amz-Security-Token", string(c.Token)}
	}
	issuer := oidctest.New(t)
	s.cluster.AddRole("job", issuer, iam.Change{Attach: []string{"s3-admin"}})
	a := s.expect(nil, "(200)", "POST /?"+webIdentityForm("job", issuer.Token("pod", nil)), "")
	role := s.cluster.Identify(a.element("AccessKeyId"), a.element("SessionToken"))
	s.putTarget("dr", arn.S3, user.ID, role.ID)
	s.refuses(role, "AccessDenied", "role session", mine, "X-Amz-Security-Token", a.element("SessionToken"))
	for _, limit := range []iam.SessionRequest{{Policy: allowOn("s3:*", "bucket*")}, {PolicyNames: []string{"s3-admin"}}} {
		limited, token := session(limit)
		s.refuses(limited, "AccessDenied", "session policy", mine, token...)
	}
	s.refuses(user, "AccessDenied", "s3:ListBucketVersions", all)
	s.refuses(user, "AccessDenied", "s3:GetObjectVersion", replicationDocument("<Prefix>m</Prefix>"))
	s.setBucketPolicy(allowing("s3:*", "bucket", toEveryone))
	s.expect(nil, "AccessDenied", putReplication, mine)
	if n := s.probes.Load(); n != 0 {
		t.Errorf("refused callers caused %d probes", n)
	}
	s.expect(s.root, "(200)", putReplication, all)
	unlimited, token := session(iam.SessionRequest{})
	s.expect(unlimited, "(200)", putReplication, mine, token...)
	if author := s.state().Rule.Author; author != user.ID {
		t.Errorf("the author is %s, expected %s", author, user.ID)
	}
}

func TestReplicationStatusHeader(t *testing.T) {
	s := startReplicating(t)
	s.expect(s.root, "(200)", "PUT /bucket/replica", "data", replicaHeader, "true")
	s.expect(s.root, "(200)", "PUT /bucket/replica?tagging", "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
	s.expect(s.root, "(200)", "PUT /bucket/copied", "", "X-Amz-Copy-Source", "bucket/replica")
	s.expect(s.root, "(200)", putReplication, replicationDocument("<Prefix>k</Prefix>"))
	s.expectStatus("replica", "REPLICA")
	s.expectStatus("copied", "")
	s.expectStatus("key", "PENDING")
	done := metadata.ReplicationProgress{Revision: s.state().Revision, WalkID: s.state().Walk.ID, WalkDone: true}
	s.check(s.router.Command(t.Context(), "bucket", &metadata.Command{Op: metadata.OpReplicationProgress, RequestID: ident.New(),
		Replication: &metadata.ReplicationCommand{Progress: done}}))
	s.store.source.Edit(func(v *cluster.View) { v.Recovery = &cluster.Recovery{Began: 1} })
	s.expectStatus("key", "PENDING")
	s.store.source.Edit(func(v *cluster.View) { v.Recovery = nil })
	s.expectStatus("key", "COMPLETED")
	s.putTarget("dr", arn.S3) // the bucket's leader has yet to notice
	s.expectStatus("key", "PENDING")
}

func TestMinIOClientDeletesReplication(t *testing.T) {
	s := startReplicating(t)
	s.expect(s.root, "(200)", putReplication, replicationDocument(""))
	client, err := minio.New(s.Listener.Addr().String(), &minio.Options{Region: DefaultRegion, Transport: s.Client().Transport,
		Creds: miniocreds.NewStaticV4(s.root.AccessKey, string(s.root.Secret), "")})
	s.check(client, err)
	s.check(nil, client.RemoveBucketReplication(t.Context(), "bucket"))
	s.expect(s.root, "ReplicationConfigurationNotFoundError", "GET /bucket?replication", "")
	s.expect(s.root, "(200)", "DELETE /bucket?replication", "", "User-Agent", "MinIO (linux; amd64) minio-go/v7.0.90")
}

func TestMinIOReplicationCommandsPointToOurs(t *testing.T) {
	s := startTeam(t)
	a := s.expect(s.root, "NotImplemented", "PUT /minio/admin/v3/set-remote-target?bucket=bucket", "x", "User-Agent", "madmin-go/3")
	if !strings.Contains(string(a.body), "objstore admin target add") {
		t.Errorf("%s", a.body)
	}
}
