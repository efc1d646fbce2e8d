package s3

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/ident"
	"objstore/metadata"
)

// tagsDoc takes keys and values, which must need no escaping.
func tagsDoc(pairs ...string) string {
	var tags strings.Builder
	for pair := range slices.Chunk(pairs, 2) {
		fmt.Fprintf(&tags, "<Tag><Key>%s</Key><Value>%s</Value></Tag>", pair[0], pair[1])
	}
	return "<Tagging><TagSet>" + tags.String() + "</TagSet></Tagging>"
}

// numberedTags returns n keys and values that are as long as S3 allows, in characters of four bytes.
func numberedTags(n int) (pairs []string) {
	for i := range n {
		pairs = append(pairs, fmt.Sprintf("%02d", i)+strings.Repeat("𠀀", metadata.MaxTagKey-2), strings.Repeat("𠀀", metadata.MaxTagValue))
	}
	return pairs
}

func flattenTags(tags []types.Tag) (pairs []string) {
	for _, tag := range tags {
		pairs = append(pairs, aws.ToString(tag.Key), aws.ToString(tag.Value))
	}
	return pairs
}

func (s *versionedServer) expectTags(key string, id *string, want ...string) {
	s.t.Helper()
	out, err := s.client.GetObjectTagging(s.t.Context(), &awss3.GetObjectTaggingInput{Bucket: new("bucket"), Key: &key, VersionId: id})
	s.check(out, err)
	head, err := s.client.HeadObject(s.t.Context(), &awss3.HeadObjectInput{Bucket: new("bucket"), Key: &key, VersionId: id})
	s.check(head, err)
	if got := flattenTags(out.TagSet); !slices.Equal(got, want) || int(aws.ToInt32(head.TagCount)) != len(want)/2 {
		s.t.Fatalf("%s has the tags %q and the count %d, expected %q", key, got, aws.ToInt32(head.TagCount), want)
	}
}

func TestTagsBelongToAVersion(t *testing.T) {
	s := startVersioned(t)
	old, current := s.put("key", "old", "x-amz-tagging", "stage=raw+data&empty&path=a%2Fb%3D%C3%BC&"), s.put("key", "new")
	s.expectTags("key", &old, "empty", "", "path", "a/b=ü", "stage", "raw data")
	s.expectTags("key", nil)
	before := s.call("(200)", "HEAD", "/bucket/key?versionId="+old, "").Header
	out, err := s.client.PutObjectTagging(t.Context(), &awss3.PutObjectTaggingInput{Bucket: new("bucket"), Key: new("key"), VersionId: &old,
		Tagging: &types.Tagging{TagSet: []types.Tag{{Key: new("team"), Value: new("हिन्दी")}}}})
	if err != nil || aws.ToString(out.VersionId) != old {
		t.Fatalf("%+v, %v", out, err)
	}
	s.expectHeaders(s.call("(200)", "PUT", "/bucket/key?tagging", tagsDoc(numberedTags(10)...)), versionHeader, current)
	s.expectTags("key", &old, "team", "हिन्दी")
	s.expectTags("key", nil, numberedTags(10)...)
	s.expectHeaders(s.call("(204)", "DELETE", "/bucket/key?tagging&versionId="+old, ""), versionHeader, old)
	s.expectHeaders(s.call("(200)", "GET", "/bucket/key?versionId="+old, ""), "X-Amz-Tagging-Count", "", "ETag", before.Get("ETag"), "Last-Modified", before.Get("Last-Modified"))
	s.expectHistory("key "+current+" latest", "key "+old)
	s.call("NoSuchKey", "PUT", "/bucket/absent?tagging", tagsDoc())
	s.call("NoSuchVersion", "DELETE", "/bucket/key?tagging&versionId="+absentVersion(), "")
}

func TestTagsOfCopiesAndMultipartUploads(t *testing.T) {
	s := startSDKServer(t)
	target, list := s.multipart("key", "data", "x-amz-tagging", "from=source")
	s.call("(200)", "POST", target, list, "x-amz-tagging", "from=completion")
	s.expectTags("key", nil, "from", "source")
	for _, tc := range []struct {
		directive, header string
		want              []string
	}{
		{"", "", []string{"from", "source"}}, {"", "from=request", []string{"from", "source"}}, {"COPY", "from=request", []string{"from", "source"}},
		{"REPLACE", "from=request", []string{"from", "request"}}, {"replace", "", nil},
	} {
		s.put("copy", "", "x-amz-copy-source", "bucket/key", "x-amz-tagging-directive", tc.directive, "x-amz-tagging", tc.header)
		s.expectTags("copy", nil, tc.want...)
	}
	s.call("InvalidArgument", "PUT", "/bucket/copy", "", "x-amz-copy-source", "bucket/key", "x-amz-tagging-directive", "MERGE")
	if a := s.doPresigned(t, "PUT", "/bucket/key?x-amz-tagging="+url.QueryEscape("from=url"), "data"); a.code() != "(200)" {
		t.Fatalf("%s", a.body)
	}
	s.expectTags("key", nil, "from", "url")
	s.put("key", "overwritten")
	s.expectTags("key", nil)
}

func TestInvalidTagsChangeNothing(t *testing.T) {
	s := startSDKServer(t)
	s.put("key", "data", "x-amz-tagging", "a=b")
	commands := s.router.Commands.Load()
	var eleven []string
	for i := range 11 {
		eleven = append(eleven, fmt.Sprint(i), "v")
	}
	for _, pairs := range [][]string{eleven, {strings.Repeat("k", 129), "v"}, {"k", strings.Repeat("v", 257)}, {"", "v"}, {"k", "1", "j", "2", "k", "3"},
		{"aws:k", "v"}, {"k*", "v"}, {"k", "a\tb"}} {
		s.call("InvalidTag", "PUT", "/bucket/key?tagging", tagsDoc(pairs...))
		header := url.Values{}
		for pair := range slices.Chunk(pairs, 2) {
			header.Add(pair[0], pair[1])
		}
		s.call("InvalidTag", "PUT", "/bucket/key", "other", "x-amz-tagging", header.Encode())
		s.call("InvalidTag", "POST", "/bucket/key?uploads", "", "x-amz-tagging", header.Encode())
	}
	s.call("InvalidTag", "PUT", "/bucket/key", "other", "x-amz-tagging", "k=%FF")
	s.call("InvalidArgument", "PUT", "/bucket/key", "other", "x-amz-tagging", "k=100%")
	s.call("InvalidArgument", "PUT", "/bucket/key", "other", "x-amz-tagging", "a=1", "x-amz-tagging", "b=2")
	s.call("NotImplemented", "PUT", "/bucket/key?x-amz-tagging=a", "other")
	for _, doc := range []string{"", "<Tagging/>", "<Other/>", "<Tagging><TagSet><Tag><Value>v</Value></Tag></TagSet></Tagging>",
		"<Tagging><TagSet><Key>k</Key></TagSet></Tagging>", "<Tagging><TagSet/><TagSet/></Tagging>"} {
		s.call("MalformedXML", "PUT", "/bucket/key?tagging", doc)
	}
	s.call("MaxMessageLengthExceeded", "PUT", "/bucket/key?tagging", tagsDoc()+strings.Repeat(" ", MaxTaggingXML))
	if n := s.router.Commands.Load() - commands; n != 0 {
		t.Errorf("%d commands were proposed", n)
	}
}

func TestBucketTags(t *testing.T) {
	s := startSDKServer(t)
	s.call("NoSuchTagSet", "GET", "/bucket?tagging", "")
	s.call("(204)", "PUT", "/bucket?tagging", strings.ReplaceAll(tagsDoc(numberedTags(50)...), "𠀀", "&#x20000;"))
	s.call("InvalidTag", "PUT", "/bucket?tagging", tagsDoc(numberedTags(51)...))
	out, err := s.client.GetBucketTagging(t.Context(), &awss3.GetBucketTaggingInput{Bucket: new("bucket")})
	if err != nil || !slices.Equal(flattenTags(out.TagSet), numberedTags(50)) {
		t.Fatalf("%+v, %v", out, err)
	}
	s.check(s.client.PutBucketTagging(t.Context(), &awss3.PutBucketTaggingInput{Bucket: new("bucket"),
		Tagging: &types.Tagging{TagSet: []types.Tag{{Key: new("team"), Value: new("ml")}}}}))
	if key := s.call("(200)", "GET", "/bucket?tagging", "").element("Key"); key != "team" {
		t.Errorf("the first tag is %q", key)
	}
	s.check(s.client.DeleteBucketTagging(t.Context(), &awss3.DeleteBucketTaggingInput{Bucket: new("bucket")}))
	s.call("NoSuchTagSet", "GET", "/bucket?tagging", "")
	s.call("NoSuchBucket", "DELETE", "/absent?tagging", "")
}

// expectValidCommand fails if a parser accepted what the metadata group would refuse.
func expectValidCommand(t *testing.T, cmd *metadata.Command) {
	t.Helper()
	cmd.RequestID = ident.New()
	cmd.Bucket = ident.New()
	cmd.Generation = 1
	if err := cmd.Validate(); err != nil {
		t.Fatalf("%+v: %v", cmd, err)
	}
}

func FuzzTags(f *testing.F) {
	for _, seed := range []string{"b=%C3%BC&a&c=1+2", "a=%", tagsDoc("b", "1", "a", ""), "<Tagging><TagSet><Tag/></TagSet></Tagging>"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		tags, err := parseTagHeader(text)
		if in := new(taggingXML); decodeXML(strings.NewReader(text), in) == nil {
			tags, err = in.tags(metadata.MaxObjectTags)
		}
		if err != nil {
			return
		}
		expectValidCommand(t, &metadata.Command{Op: metadata.OpSetTags, Key: "key", Tags: tags})
		header := url.Values{}
		for _, tag := range tags {
			header.Add(tag.Name, tag.Value)
		}
		if again, err := parseTagHeader(header.Encode()); err != nil || !slices.Equal(again, tags) {
			t.Fatalf("%q became %q, %v", tags, again, err)
		}
	})
}
