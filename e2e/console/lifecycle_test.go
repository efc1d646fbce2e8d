package console

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/test/must"
)

const transitionSize = types.TransitionDefaultMinimumObjectSizeVariesByStorageClass // not the default

func (c *cluster) putRules(t *testing.T, bucket string, rules ...types.LifecycleRule) {
	t.Helper()
	_, err := c.s3(c.root()).PutBucketLifecycleConfiguration(t.Context(), &s3.PutBucketLifecycleConfigurationInput{Bucket: &bucket,
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: rules}, TransitionDefaultMinimumObjectSize: transitionSize})
	must.Succeed(t, err)
}

func (c *cluster) requireRules(t *testing.T, bucket string, rules ...types.LifecycleRule) {
	t.Helper()
	stored, err := c.s3(c.root()).GetBucketLifecycleConfiguration(t.Context(), &s3.GetBucketLifecycleConfigurationInput{Bucket: &bucket})
	must.Succeed(t, err)
	got, err := json.Marshal([]any{stored.Rules, stored.TransitionDefaultMinimumObjectSize})
	must.Succeed(t, err)
	want, err := json.Marshal([]any{rules, transitionSize})
	must.Succeed(t, err)
	if string(got) != string(want) {
		t.Fatalf("the stored rules are\n%s, want\n%s", got, want)
	}
}

func abortRule() types.LifecycleRule {
	return types.LifecycleRule{ID: new("uploads"), Status: "Enabled", Filter: &types.LifecycleRuleFilter{},
		AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: new(int32(7))}}
}

func TestARuleThatDeletesDataIsSavedOnlyAsReviewed(t *testing.T) {
	const bucket = "lifecycle-new"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	b := c.signIn(t, c.root())
	b.Open(c.page("objects?bucket=" + bucket))
	b.Follow("#lifecycle-tab")
	b.Follow("#add")
	b.Fill("[name=rule]", "uploads")
	b.Fill("[name=prefix]", "logs/*")
	b.Follow("#save")
	requireShown(t, b, "#problem", "At least one action")
	b.Click("[name=markers]")
	b.Fill("[name=days]", "30 days")
	b.Follow("#save")
	requireShown(t, b, "#problem", `Nothing was changed: Use only one of "Delete objects after"`, `"Remove delete markers"`)
	b.Screenshot("lifecycle-refused")
	b.Click("[name=markers]")
	c.putRules(t, bucket, abortRule())
	b.Follow("#save")
	requireShown(t, b, "#problem", "Another rule has this name")
	b.Fill("[name=rule]", "logs")
	b.Follow("#save")
	requireShown(t, b, "#review", "will delete data", "Permanently deletes objects 30 days after")
	requireShown(t, b, "#review .warning", "logs/")
	b.Screenshot("lifecycle-review")
	b.Fill("[name=prefix]", "")
	b.Follow("#confirm")
	requireShown(t, b, "#review", "The whole bucket")
	c.requireRules(t, bucket, abortRule())
	b.Follow("#confirm")
	c.requireRules(t, bucket, abortRule(), types.LifecycleRule{ID: new("logs"), Status: "Enabled",
		Filter: &types.LifecycleRuleFilter{}, Expiration: &types.LifecycleExpiration{Days: new(int32(30))}})
	requireShown(t, b, ".rule", "Deletes data")
}

func TestEditingARuleLosesNothing(t *testing.T) {
	const bucket = "lifecycle-edit"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	rule := types.LifecycleRule{ID: new("<b>old\nruns"), Status: "Enabled",
		Filter: &types.LifecycleRuleFilter{And: &types.LifecycleRuleAndOperator{Prefix: new("runs\r\n/ "), ObjectSizeGreaterThan: new(int64(1234567)),
			Tags: []types.Tag{{Key: new("class"), Value: new("a=b")}, {Key: new("scratch"), Value: new("")}}}},
		Expiration:                  &types.LifecycleExpiration{Days: new(int32(90)), ExpiredObjectDeleteMarker: new(false)},
		NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{NoncurrentDays: new(int32(5)), NewerNoncurrentVersions: new(int32(2))}}
	c.putRules(t, bucket, rule)
	b := c.signIn(t, c.root())
	b.Open(c.page("bucket/lifecycle?bucket=" + bucket))
	b.Follow(".edit")
	b.Fill("[name=days]", "60")

	*rule.Expiration.Days = 120
	c.putRules(t, bucket, rule)
	if status := b.Follow("#save"); status != http.StatusConflict || fieldValue(b, "[name=days]") != "60" {
		t.Fatalf("saving over another change has status %d, or lost the input: %s", status, b.Text("main"))
	}
	requireShown(t, b, "#stored", "120 days")
	b.Screenshot("lifecycle-conflict")
	b.Follow("#save")
	c.putRules(t, bucket, rule, abortRule())
	b.Follow("#confirm")
	*rule.Expiration.Days = 60
	c.requireRules(t, bucket, rule, abortRule())
	b.Screenshot("lifecycle")

	rule.Status = "Disabled"
	c.putRules(t, bucket, rule, abortRule())
	b.Follow(".delete")
	requireShown(t, b, "main", "Someone else", "Disabled")
	b.Follow(".delete")
	c.requireRules(t, bucket, abortRule())
	b.Follow(".delete")
	requireShown(t, b, ".empty", "no lifecycle rules")
}
