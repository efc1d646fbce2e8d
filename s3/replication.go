package s3

import (
	"context"
	"net/http"
	"strings"

	"objstore/iam"
	"objstore/internal/edge/arn"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// ReplicationProber tests a rule's destination before the rule is stored.
type ReplicationProber interface {
	// ProbeReplication gets a rule with at least one filter. The error is InvalidArgument with the
	// cause, or Unavailable.
	ProbeReplication(ctx context.Context, bucket string, rule *metadata.ReplicationRule) error
}

func getBucketReplication(q *request) error {
	if err := q.hold(3 * metadata.MaxReplicationDocument); err != nil { // the answer, and two copies in its decoder
		return err
	}
	stored, err := q.h.deps.Engine.Replication(q.ctx(), q.bucket)
	if err != nil {
		return err
	}
	if stored == nil {
		return apierr.New(apierr.ReplicationConfigurationNotFound)
	}
	q.shrink(int64(cap(stored.Document)))
	q.send(http.StatusOK, "application/xml", stored.Document)
	return nil
}

func deleteBucketReplication(q *request) error {
	if err := q.h.deps.Engine.SetReplication(q.ctx(), q.bucket, nil, nil); err != nil {
		return err
	}
	if strings.Contains(q.r.UserAgent(), "minio-go/") { // mc replicate rm reports S3's 204 as a failure
		return q.sendEmpty(http.StatusOK)
	}
	return q.sendEmpty(http.StatusNoContent)
}

func putBucketReplication(q *request) error {
	var in replicationXML
	if err := q.readRequiredXML(metadata.MaxReplicationDocument, false, &in); err != nil {
		return err
	}
	rule, err := in.configuration()
	if err != nil {
		return err
	}
	if err := q.resolveReplication(rule); err != nil {
		return err
	}
	origin, err := q.checkReplicationSource(rule)
	if err != nil {
		return err
	}
	if len(rule.Filters) > 0 { // rules can be disabled while the destination is down
		if err := q.h.deps.Replication.ProbeReplication(q.ctx(), q.bucket, rule); err != nil {
			return explainProbe(err)
		}
		if err := q.authorizeAgain(); err != nil { // the probe may have taken long
			return err
		}
	}
	if err := q.h.deps.Engine.SetReplication(object.WithRuleOrigin(q.ctx(), origin), q.bucket, rule, in.document()); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

// explainProbe passes the cause of a failed probe on to the client.
func explainProbe(err error) error {
	if oerr.Is(err, oerr.InvalidArgument) || oerr.Is(err, oerr.Unavailable) {
		return &apierr.Error{Code: apierr.From(err).Code, Err: err, Detail: "Cannot replicate: " + oerr.Message(err) + "."}
	}
	return err
}

// resolveReplication fills in a rule's author and target. The copier gets all rights of the author's
// user, so a caller who may have fewer cannot be an author.
func (q *request) resolveReplication(rule *metadata.ReplicationRule) error {
	if q.anonymous() || !q.grant.Identity.HasUserRights() {
		return apierr.Errorf(apierr.AccessDenied, "Access Denied: replication reads with all rights of the user who sets it up. "+
			"Use that user's access key, not a role session or a session with a session policy.")
	}
	t, err := q.resolveTarget(rule.Target)
	if err != nil {
		return err
	}
	if t.Kind != arn.S3 {
		return apierr.Errorf(apierr.InvalidArgument, "Target %s receives notifications. Role must name a target that was added with --s3.", t.Name)
	}
	rule.Target = t.Name
	rule.Incarnation = t.Incarnation
	rule.Author = q.grant.Identity.ID
	return nil
}

// checkReplicationSource refuses a rule that could copy nothing, before the destination is contacted.
// It returns the origin to store. Apply checks versioning again.
func (q *request) checkReplicationSource(rule *metadata.ReplicationRule) (origin metadata.RuleOrigin, _ error) {
	status, err := q.bucketStatus()
	if err != nil {
		return origin, err
	}
	if status.Settings.Versioning != metadata.VersioningEnabled {
		return origin, apierr.Errorf(apierr.InvalidRequest, "Versioning must be 'Enabled' on the bucket. Enable it with PutBucketVersioning first.")
	}
	reads := iam.Rule{Bucket: q.bucket, Target: rule.Target, Locked: status.Settings.Lock.Enabled}
	for _, f := range rule.Filters {
		reads.Copies = append(reads.Copies, f.Prefix)
	}
	err = q.admitRule(&reads)
	return reads.Origin, err
}

// setReplicationStatus adds x-amz-replication-status. A replica that a rule copies on has the
// status of that copy, because it decides whether the version can expire.
func (q *request) setReplicationStatus(v *metadata.Version) {
	if v.Replication != metadata.NotReplicated {
		q.w.set("X-Amz-Replication-Status", v.Replication.String())
	} else if v.IsReplica() {
		q.w.set("X-Amz-Replication-Status", "REPLICA")
	}
}
