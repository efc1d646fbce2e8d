// Package testsdk makes clients of the AWS SDK for tests. It is apart from testclient because the SDK
// takes long to compile, and most tests do not need it.
package testsdk

import (
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// S3 returns a client of one endpoint that puts buckets in the path. It reads no environment
// variable and no profile.
func S3(url, region, accessKey, secretKey string, options ...func(*s3.Options)) *s3.Client {
	return s3.New(s3.Options{BaseEndpoint: &url, Region: region, UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(accessKey, secretKey, "")}, options...)
}
