package s3

import (
	"fmt"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/ident"
	"objstore/metadata"
)

const (
	versionHeader = "X-Amz-Version-Id"
	markerHeader  = "X-Amz-Delete-Marker"
)

// absentVersion is a well-formed ID that no version has.
func absentVersion() string { return metadata.VersionID{Seq: 1, ID: ident.New()}.String() }

func TestVersioningConfiguration(t *testing.T) {
	s := startSDKServer(t)
	expect := func(want types.BucketVersioningStatus) {
		t.Helper()
		out, err := s.client.GetBucketVersioning(t.Context(), &awss3.GetBucketVersioningInput{Bucket: new("bucket")})
		if err != nil || out.Status != want {
			t.Fatalf("%+v, %v, expected %q", out, err, want)
		}
	}
	for elements, code := range map[string]string{
		"":                          "MalformedXML",
		"<Status>Disabled</Status>": "MalformedXML",
		"<Status>Enabled</Status><MfaDelete>on</MfaDelete>":             "MalformedXML",
		"<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>":        "NotImplemented",
		"<Status>Enabled</Status><ExcludeFolders>true</ExcludeFolders>": "NotImplemented",
		"<Status>Enabled</Status>" + strings.Repeat(" ", MaxConfigXML):  "MaxMessageLengthExceeded",
	} {
		s.call(code, "PUT", "/bucket?versioning", "<VersioningConfiguration>"+elements+"</VersioningConfiguration>")
	}
	s.call("MalformedXML", "PUT", "/bucket?versioning", "")
	expect("")
	for _, status := range []types.BucketVersioningStatus{"Suspended", "Enabled", "Enabled", "Suspended"} {
		s.setVersioning(status)
		expect(status)
	}
	const enable = "<VersioningConfiguration><Status>Enabled</Status><MfaDelete>Disabled</MfaDelete></VersioningConfiguration>"
	s.expectOK(t, "PUT", "/bucket?versioning", enable)
	expect("Enabled")
	s.call("NoSuchBucket", "PUT", "/absent?versioning", enable)
	s.call("NoSuchBucket", "GET", "/absent?versioning", "")
}

func TestEveryReadAddressesAVersion(t *testing.T) {
	s := startVersioned(t)
	bodies := []string{"inline", strings.Repeat("blob", 5000), ""}
	var ids []string
	for _, body := range bodies {
		ids = append(ids, s.put("key", body, "x-amz-meta-size", fmt.Sprint(len(body))))
	}
	for i, id := range ids {
		s.expectContent(t, "/bucket/key?versionId="+id, bodies[i])
		head, err := s.client.HeadObject(t.Context(), &awss3.HeadObjectInput{Bucket: new("bucket"), Key: new("key"), VersionId: &id})
		if err != nil || aws.ToString(head.VersionId) != id || head.Metadata["size"] != fmt.Sprint(len(bodies[i])) {
			t.Fatalf("%+v, %v", head, err)
		}
	}
	for _, sub := range []string{"x-id=GetObject", "acl", "tagging", "attributes"} {
		target, attributes := "/bucket/key?"+sub, []string{"x-amz-object-attributes", "ObjectSize"}
		s.expectHeaders(s.call("(200)", "GET", target, "", attributes...), versionHeader, ids[2])
		s.expectHeaders(s.call("(200)", "GET", target+"&versionId="+ids[0], "", attributes...), versionHeader, ids[0])
		for _, id := range []string{"null", "3", absentVersion()} {
			s.call("NoSuchVersion", "GET", target+"&versionId="+id, "", attributes...)
		}
		s.call("InvalidArgument", "GET", target+"&versionId=", "", attributes...)
	}
	s.call("NoSuchVersion", "GET", "/bucket/other?versionId="+ids[0], "")
	if a := s.call("(206)", "GET", "/bucket/key?versionId="+ids[1], "", "Range", "bytes=1-4"); string(a.body) != "lobb" {
		t.Errorf("the range holds %q", a.body)
	}
	s.expectHeaders(s.call("(304)", "GET", "/bucket/key?versionId="+ids[0], "", "If-None-Match", "*"), versionHeader, ids[0])
}

func TestDeleteMarkersHideAKeyUntilTheyAreRemoved(t *testing.T) {
	s := startVersioned(t)
	id := s.put("key", "data")
	marker := s.remove("key")
	s.expectHistory("key "+marker+" marker latest", "key "+id)
	for method, codes := range map[string][2]string{"GET": {"NoSuchKey", "MethodNotAllowed"}, "HEAD": {"(404)", "(405)"}} {
		s.expectHeaders(s.call(codes[0], method, "/bucket/key", ""), markerHeader, "true", versionHeader, marker)
		a := s.call(codes[1], method, "/bucket/key?versionId="+marker, "")
		s.expectHeaders(a, markerHeader, "true", versionHeader, marker, "Allow", "DELETE")
		if a.Header.Get("Last-Modified") == "" {
			t.Errorf("%s of a delete marker has no Last-Modified", method)
		}
		s.expectHeaders(s.call(codes[0], method, "/bucket/never", ""), markerHeader, "", versionHeader, "")
	}
	s.expectHeaders(s.call("MethodNotAllowed", "DELETE", "/bucket/key?tagging&versionId="+marker, ""), markerHeader, "true")
	if count := s.call("(200)", "GET", "/bucket?list-type=2", "").element("KeyCount"); count != "0" {
		t.Errorf("ListObjectsV2 shows %s keys", count)
	}
	s.expectHeaders(s.call("(204)", "DELETE", "/bucket/key?versionId="+marker, ""), markerHeader, "true", versionHeader, marker)
	s.expectContent(t, "/bucket/key", "data")
	s.call("(204)", "DELETE", "/bucket/key?versionId="+absentVersion(), "")
	s.call("PreconditionFailed", "DELETE", "/bucket/key?versionId="+id, "", "If-Match", "other")
	s.expectHeaders(s.call("(204)", "DELETE", "/bucket/key?versionId="+id, ""), markerHeader, "", versionHeader, id)
	s.expectHistory()
}

func TestNullVersionsAcrossEnablingAndSuspension(t *testing.T) {
	s := startSDKServer(t)
	s.put("key", "before")
	s.expectHeaders(s.call("(200)", "GET", "/bucket/key", ""), versionHeader, "")
	s.expectHeaders(s.call("(204)", "DELETE", "/bucket/absent", ""), versionHeader, "", markerHeader, "")
	s.setVersioning("Enabled")
	s.expectHeaders(s.call("(200)", "GET", "/bucket/key", ""), versionHeader, "null")
	id := s.put("key", "enabled")
	s.expectHistory("key "+id+" latest", "key null")
	s.expectContent(t, "/bucket/key?versionId=null", "before")
	s.setVersioning("Suspended")
	if got := s.put("key", "suspended"); got != "" {
		t.Errorf("a PUT with suspended versioning returned the version %q", got)
	}
	s.expectHistory("key null latest", "key "+id)
	s.expectContent(t, "/bucket/key?versionId=null", "suspended")
	s.remove("key")
	s.expectHistory("key null marker latest", "key "+id)
	s.call("(204)", "DELETE", "/bucket/key?versionId=null", "")
	s.expectContent(t, "/bucket/key", "enabled")
}

func TestListObjectVersionsPagesThroughVersionsMarkersAndPrefixes(t *testing.T) {
	s := startVersioned(t)
	old := s.put("a +&", "1")
	marker := s.remove("a +&")
	current := s.put("a +&", "2")
	nested := s.put("d/1", "3")
	deleted := s.remove("e/\x01")
	last := s.put("ü", "4")
	first := []string{"a +& " + current + " latest", "a +& " + marker + " marker", "a +& " + old}
	s.expectHistory(append(first, "d/1 "+nested+" latest", "e/\x01 "+deleted+" marker latest", "ü "+last+" latest")...)
	if got, want := s.history("", "/"), strings.Join(append(first, "d/", "e/", "ü "+last+" latest"), "\n"); got != want {
		t.Errorf("with a delimiter:\n%s\nexpected\n%s", got, want)
	}
	if got := s.history("d/", "/"); got != "d/1 "+nested+" latest" {
		t.Errorf("with a prefix: %s", got)
	}
	s.call("(204)", "DELETE", "/bucket/"+awsEscape("a +&")+"?versionId="+marker, "")
	if got := s.call("(200)", "GET", "/bucket?versions&key-marker="+awsEscape("a +&")+"&version-id-marker="+marker, "").element("VersionId"); got != old {
		t.Errorf("after a deleted version the listing continues at %s, expected %s", got, old)
	}
}

func TestCopiesReadAVersion(t *testing.T) {
	s := startVersioned(t)
	old, current := s.put("key", "old"), s.put("key", "new")
	const source, sourceVersion = "x-amz-copy-source", "X-Amz-Copy-Source-Version-Id"
	s.expectHeaders(s.call("(200)", "PUT", "/bucket/copy", "", source, "bucket/key"), sourceVersion, current)
	s.call("InvalidRequest", "PUT", "/bucket/key", "", source, "bucket/key")
	out, err := s.client.CopyObject(t.Context(), &awss3.CopyObjectInput{Bucket: new("bucket"), Key: new("key"), CopySource: new("bucket/key?versionId=" + old)})
	if err != nil || aws.ToString(out.CopySourceVersionId) != old {
		t.Fatalf("%+v, %v", out, err)
	}
	s.expectContent(t, "/bucket/key", "old")
	s.expectContent(t, "/bucket/key?versionId="+aws.ToString(out.VersionId), "old")

	target, _ := s.multipart("parts", "x")
	a := s.call("(200)", "PUT", target+"&partNumber=1", "", source, "bucket/key?versionId="+current)
	s.expectHeaders(a, sourceVersion, current)
	s.call("(200)", "POST", target, "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"+a.element("ETag")+"</ETag></Part></CompleteMultipartUpload>")
	s.expectContent(t, "/bucket/parts", "new")

	marker := s.remove("key")
	open, _ := s.multipart("parts", "x")
	for _, destination := range []string{"/bucket/copy", open + "&partNumber=1"} {
		s.expectHeaders(s.call("NoSuchKey", "PUT", destination, "", source, "bucket/key"), markerHeader, "")
		s.call("InvalidRequest", "PUT", destination, "", source, "bucket/key?versionId="+marker)
		s.call("NoSuchVersion", "PUT", destination, "", source, "bucket/key?versionId="+absentVersion())
	}

	plain := startSDKServer(t)
	plain.put("key", "data")
	plain.call("InvalidRequest", "PUT", "/bucket/key", "", source, "bucket/key?versionId=null")
	plain.expectHeaders(plain.call("(200)", "PUT", "/bucket/copy", "", source, "bucket/key"), sourceVersion, "", versionHeader, "")
}

func TestARepeatedCompletionReturnsTheFirstVersion(t *testing.T) {
	s := startVersioned(t)
	target, list := s.multipart("key", "data")
	id := s.call("(200)", "POST", target, list).Header.Get(versionHeader)
	newer := s.put("key", "newer")
	s.expectHeaders(s.call("(200)", "POST", target, list), versionHeader, id)
	s.expectHistory("key "+newer+" latest", "key "+id)
	if a := s.call("(206)", "GET", "/bucket/key?partNumber=1&versionId="+id, ""); string(a.body) != "data" {
		t.Errorf("the part holds %q", a.body)
	}
}

func TestDeleteObjectsReportsVersionsAndMarkers(t *testing.T) {
	s := startVersioned(t)
	a := s.put("a", "1")
	b := s.put("b", "2")
	marker := s.remove("c")
	absent := absentVersion()
	out, err := s.client.DeleteObjects(t.Context(), &awss3.DeleteObjectsInput{Bucket: new("bucket"), Delete: &types.Delete{Objects: []types.ObjectIdentifier{
		{Key: new("a")}, {Key: new("b"), VersionId: &b}, {Key: new("c"), VersionId: &marker}, {Key: new("b"), VersionId: &b}, {Key: new("a"), VersionId: &absent}}}})
	if err != nil || len(out.Deleted) != 5 {
		t.Fatalf("%+v, %v", out, err)
	}
	added := aws.ToString(out.Deleted[0].DeleteMarkerVersionId)
	want := []types.DeletedObject{{Key: new("a"), DeleteMarker: new(true), DeleteMarkerVersionId: &added}, {Key: new("b"), VersionId: &b},
		{Key: new("c"), VersionId: &marker, DeleteMarker: new(true), DeleteMarkerVersionId: &marker}, {Key: new("b"), VersionId: &b}, {Key: new("a"), VersionId: &absent}}
	if !reflect.DeepEqual(out.Deleted, want) {
		t.Errorf("%+v, expected %+v", out.Deleted, want)
	}
	s.expectHistory("a "+added+" marker latest", "a "+a)
}

func TestDeleteObjectsAppliesTheEntriesOfAKeyInOrder(t *testing.T) {
	s := startVersioned(t)
	s.setVersioning("Suspended")
	// Each pair adds the null delete marker and removes it. In any other order, a marker remains or a removal finds none.
	var entries []types.ObjectIdentifier
	for i := range 200 {
		key := fmt.Sprint("key", i/20)
		entries = append(entries, types.ObjectIdentifier{Key: &key}, types.ObjectIdentifier{Key: &key, VersionId: new("null")})
	}
	out, err := s.client.DeleteObjects(t.Context(), &awss3.DeleteObjectsInput{Bucket: new("bucket"), Delete: &types.Delete{Objects: entries}})
	if err != nil || len(out.Deleted) != len(entries) {
		t.Fatalf("%+v, %v", out, err)
	}
	for i, d := range out.Deleted {
		if !aws.ToBool(d.DeleteMarker) {
			t.Fatalf("entry %d found no delete marker", i)
		}
	}
	s.expectHistory()
	if got := deleteSequences([]deleteObjectXML{{Key: "k", VersionID: new("1")}, {Key: "k", VersionID: new("2")}}); len(got) != 2 {
		t.Errorf("two versions of a key are not deleted in parallel: %v", got)
	}
}

func TestAnOldVersionIsReadOverRDMA(t *testing.T) {
	s := startVersioned(t)
	body := string(random(100 << 10))
	old := s.put("key", body)
	marker, client := s.remove("key"), &memory{b: make([]byte, len(body))}
	deps := rootDeps(t, s.store)
	deps.RDMA = client
	handler, err := New(Config{}, deps)
	s.check(handler, err)
	ts := &testServer{Server: httptest.NewServer(handler)}
	defer ts.Close()
	a := ts.rdmaDo(t, "GET", "/bucket/key?versionId="+old, "x-amz-rdma-token", tokenOf(len(body)))
	if got := a.rdma(); got.reply != "200" || got.bytes() != len(body) || got.body != 0 || string(client.b) != body {
		t.Fatalf("%+v; the client's memory has %d bytes", got, len(client.b))
	}
	s.expectHeaders(a, versionHeader, old)
	if a = ts.rdmaDo(t, "GET", "/bucket/key", "x-amz-rdma-token", tokenOf(len(body))); a.code() != "NoSuchKey" {
		t.Errorf("a deleted key: %+v", a.rdma())
	}
	s.expectHeaders(a, markerHeader, "true", versionHeader, marker)
}
