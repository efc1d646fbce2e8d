package console

import (
	"crypto/md5"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
)

func TestEncryptionIsShownAndSurvivesARestore(t *testing.T) {
	bucket, key := "encrypted", "weights"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	c.setVersioning(t, bucket, types.BucketVersioningStatusEnabled)
	_, err := c.s3(c.root()).PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key,
		Body: strings.NewReader("first"), ServerSideEncryption: types.ServerSideEncryptionAwsKms})
	must.Succeed(t, err)
	c.put(t, bucket, key, []byte("second"))
	b := c.signIn(t, c.root())
	b.Open(c.page("object?bucket=encrypted&key=weights"))
	b.Follow("#versions tr:nth-child(2) .restore")
	requireShown(t, b, "#details", "SSE-KMS with the key default")
	c.requireContent(t, bucket, key, "first")

	rule := types.ServerSideEncryptionRule{
		ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: types.ServerSideEncryptionAes256}}
	_, err = c.s3(c.root()).PutBucketEncryption(t.Context(), &s3.PutBucketEncryptionInput{Bucket: &bucket,
		ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{Rules: []types.ServerSideEncryptionRule{rule}}})
	must.Succeed(t, err)
	b.Open(c.page("bucket?bucket=encrypted"))
	requireShown(t, b, "#encryption", "SSE-S3")
}

// requireCustomerKeyExplained needs a node with TLS and the bucket "secure".
func requireCustomerKeyExplained(t *testing.T, b *browser.Browser, client *s3.Client, console string) {
	key, encode := make([]byte, 32), base64.StdEncoding.EncodeToString
	sum := md5.Sum(key)
	_, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new("secure"), Key: new("private"),
		SSECustomerAlgorithm: new("AES256"), SSECustomerKey: new(encode(key)), SSECustomerKeyMD5: new(encode(sum[:]))})
	must.Succeed(t, err)
	for _, page := range []string{"object", "share", "download"} {
		b.Open(console + page + "?bucket=secure&key=private")
		requireShown(t, b, "main", "Use an S3 client that has the key")
	}
}
