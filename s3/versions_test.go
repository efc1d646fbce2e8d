package s3

import (
	"net/url"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

func TestListObjectVersionsPagesThroughAnUnversionedBucket(t *testing.T) {
	ts := startEngine(t)
	client, keys := awsClient(t, ts), []string{"a b", "a+b", "d/1", "d/2", "e/1", "ü"}
	for _, key := range keys {
		ts.expectOK(t, "PUT", "/bucket/"+awsEscape(key), "data")
	}
	decode := func(name *string) string {
		text, err := url.QueryUnescape(aws.ToString(name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	for _, tc := range []struct {
		prefix, delimiter string
		want              []string
	}{{"", "", keys}, {"", "/", []string{"a b", "a+b", "d/", "e/", "ü"}}, {"d/", "/", keys[2:4]}, {"absent", "", nil}} {
		for _, size := range []int32{1, 2, 1000} {
			in := &awss3.ListObjectVersionsInput{Bucket: new("bucket"), Prefix: &tc.prefix, Delimiter: &tc.delimiter, MaxKeys: &size, EncodingType: types.EncodingTypeUrl}
			var got []string
			for more := true; more && len(got) <= len(keys); {
				page, err := client.ListObjectVersions(t.Context(), in)
				if err != nil || len(page.Versions)+len(page.CommonPrefixes) > int(size) {
					t.Fatalf("%+v, %v", page, err)
				}
				for _, v := range page.Versions {
					got = append(got, decode(v.Key))
					if *v.VersionId != "null" || !*v.IsLatest || *v.Size != 4 || v.ETag == nil || v.Owner == nil {
						t.Errorf("%+v", v)
					}
				}
				for _, p := range page.CommonPrefixes {
					got = append(got, decode(p.Prefix))
				}
				in.KeyMarker = new(decode(page.NextKeyMarker))
				in.VersionIdMarker = page.NextVersionIdMarker
				more = *page.IsTruncated
			}
			slices.Sort(got)
			if !slices.Equal(got, tc.want) {
				t.Errorf("%+v in pages of %d: %q", tc, size, got)
			}
		}
	}
	ts.expectCode(t, "InvalidArgument", "GET", "/bucket?versions&version-id-marker=null", "")
	ts.expectCode(t, "InvalidArgument", "GET", "/bucket?versions&key-marker=a&version-id-marker=3", "")
	ts.expectCode(t, "NoSuchBucket", "GET", "/absent?versions&max-keys=0", "")
}

func TestNullVersionNamesTheObject(t *testing.T) {
	ts := startEngine(t)
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	for _, sub := range []string{"acl", "tagging", "attributes"} {
		ts.expectOK(t, "GET", "/bucket/key?versionId=null&"+sub, "", "x-amz-object-attributes", "ETag")
		ts.expectCode(t, "NoSuchVersion", "GET", "/bucket/key?versionId=3&"+sub, "", "x-amz-object-attributes", "ETag")
	}
	ts.expectOK(t, "PUT", "/bucket/copy", "", "x-amz-copy-source", "bucket/key?versionId=null")
	ts.expectContent(t, "/bucket/copy?versionId=null", "data")
	ts.expectCode(t, "(204)", "DELETE", "/bucket/copy?versionId=null", "")
	ts.expectCode(t, "NoSuchKey", "GET", "/bucket/copy", "")
}

func TestDeleteObjectsWithNullVersionAndBypassGovernance(t *testing.T) {
	ts := startEngine(t)
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	out, err := awsClient(t, ts).DeleteObjects(t.Context(), &awss3.DeleteObjectsInput{Bucket: new("bucket"), BypassGovernanceRetention: new(true),
		Delete: &types.Delete{Objects: []types.ObjectIdentifier{{Key: new("key"), VersionId: new("null")}}}})
	if err != nil || len(out.Deleted) != 1 || aws.ToString(out.Deleted[0].VersionId) != "null" {
		t.Fatalf("%+v, %v", out, err)
	}
	ts.expectCode(t, "NoSuchKey", "GET", "/bucket/key", "")
}
