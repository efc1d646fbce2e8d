package apps

import (
	"testing"

	"objstore/internal/test/testenv"
)

func TestApplicationsWorkWithDefaultSettings(t *testing.T) {
	cluster := startCluster(t)
	for _, app := range []struct {
		name string // also names the test's bucket
		test func(*fixture)
	}{
		{"pyarrow", testPyArrow},
		{"fsspec", testFsspec},
		{"boto3-regions", testBoto3Regions},
		{"control-characters", testControlCharacters},
		{"boto3-presigned", testBoto3Presigned},
		{"boto3-forms", testBoto3Forms},
		{"web-identity", testWebIdentity},
		{"js-v2-presigned", func(f *fixture) { testJavaScriptPresigned(f, "v2") }},
		{"js-v3-presigned", func(f *fixture) { testJavaScriptPresigned(f, "v3") }},
		{"s3fs-fuse", testS3fsFuse},
		{"s5cmd", testS5cmd},
		{"restic", testRestic},
		{"minio-mc", testMinioClient},
		{"minio", testMinioExtensions},
		{"rclone", func(f *fixture) { testRclone(f, testenv.Program(f, "rclone")) }},
		{"curl", testCurl},
	} {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			app.test(newFixture(t, cluster, app.name))
		})
	}
}
