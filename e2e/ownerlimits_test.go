package e2e

import (
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/test/testsdk"
)

func limitAnOwner(o operator) {
	t := o.t
	ctx := o.t.Context()
	bucket := new("team-data")
	key := o.newKey("user add tenant --policy own-buckets --max-buckets 1 --max-policy-bytes 50 --bucket-quota 4")
	team := testsdk.S3(o.Nodes[0].S3, o.Region, key.AccessKey, key.Secret)
	expect := func(want string) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	}
	succeed := expect("<nil>")

	createBucket(t, team, *bucket)
	succeed(team.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: bucket}))
	createBucket(t, team, *bucket)
	o.put(403, key, *bucket)
	expect("TooManyBuckets: Limit exceeded: user tenant has reached its bucket limit of 1")(
		team.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new("team-more")}))

	policy := &s3.PutBucketPolicyInput{Bucket: bucket, Policy: new(`{"Version":"2012-10-17","Statement":
		{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::team-data/*"}}`)}
	cors := &s3.PutBucketCorsInput{Bucket: bucket, CORSConfiguration: &types.CORSConfiguration{
		CORSRules: []types.CORSRule{{AllowedMethods: []string{"GET"}, AllowedOrigins: []string{"https://a-rather-long-name.example"}}}}}
	expect("raise --max-policy-bytes")(team.PutBucketPolicy(ctx, policy))
	expect("raise --max-policy-bytes")(team.PutBucketCors(ctx, cors))
	succeed(o.sdk(o.Nodes[0], 3).PutBucketPolicy(ctx, policy))
	succeed(o.sdk(o.Nodes[0], 3).PutBucketCors(ctx, cors))
	succeed(team.PutBucketLifecycleConfiguration(ctx, &s3.PutBucketLifecycleConfigurationInput{Bucket: bucket,
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{{Status: types.ExpirationStatusEnabled,
			Filter: &types.LifecycleRuleFilter{Prefix: new("logs/*")}, Expiration: &types.LifecycleExpiration{Days: new(int32(1))}}}}}))
	o.admin(0, "user show tenant", "own buckets +1 of 1\n", `policy bytes +\d{3} B of 50 B`, "bucket quota +4 B")
	o.admin(0, "bucket show team-data", `policy and CORS +\d{3} B`, "quota +4 B", `did you mean "logs/"`)

	o.admin(2, "user set tenant --max-buckets 0", "above zero")
	o.admin(2, "user set tenant --max-buckets 90000", "at most 87500")
	o.admin(0, "user set tenant --max-buckets default --bucket-quota none", "1 of 1000", "of 50 B", "existing buckets keep")
	createBucket(t, team, "team-more")
	o.put(200, key, "team-more")
	o.admin(0, "bucket quota team-more 1MiB", "user set tenant --bucket-quota SIZE")
}
