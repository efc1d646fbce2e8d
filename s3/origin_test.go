package s3

import (
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/metadata"
	"objstore/object"
)

// subscribeToOrigins returns a check that a response's request made the bucket's only new change.
func subscribeToOrigins(t *testing.T, engine *object.Engine, caller string) func(answer, metadata.ChangeKind) {
	if err := engine.SetNotifications(t.Context(), "bucket", []metadata.Subscriber{{Name: "hook"}}); err != nil {
		t.Fatal(err)
	}
	log, err := engine.ChangeLog(t.Context(), "bucket")
	if err != nil {
		t.Fatal(err)
	}
	return func(a answer, kind metadata.ChangeKind) {
		t.Helper()
		want := metadata.Origin{RequestID: a.Header.Get("X-Amz-Request-Id"), Caller: caller, Address: "127.0.0.1",
			Replica: kind == metadata.ChangeTagsDeleted}
		got, state, err := engine.Changes(t.Context(), &log, log.End, 0)
		log.LogState = state
		if err != nil || len(got) != 1 || got[0].Kind != kind || got[0].Origin != want {
			t.Fatalf("logged %+v, %v; expected kind %d from %+v", got, err, kind, want)
		}
	}
}

func TestEveryWriteNamesItsOriginInTheChangeLog(t *testing.T) {
	s := startTeam(t)
	who := s.user(allowing("s3:*", "bucket/*"))
	logged := subscribeToOrigins(t, s.store.Engine, who.Name)
	logged(s.expect(who, "(200)", "PUT /bucket/small", "x"), metadata.ChangePut)
	logged(s.expect(who, "(200)", "PUT /bucket/large", strings.Repeat("x", 50_000), withWriteID()...), metadata.ChangePut)
	logged(s.expect(who, "(200)", "PUT /bucket/copy", "", "x-amz-copy-source", "bucket/large"), metadata.ChangeCopy)
	const tags = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>"
	logged(s.expect(who, "(200)", "PUT /bucket/copy?tagging", tags), metadata.ChangeTagsPut)
	logged(s.expect(who, "(204)", "DELETE /bucket/copy?tagging", "", replicaHeader, "true"), metadata.ChangeTagsDeleted)
	logged(s.expect(who, "(204)", "DELETE /bucket/copy", ""), metadata.ChangeDelete)
	logged(s.expect(who, "(204)", "DELETE /bucket/large?versionId=null", ""), metadata.ChangeDelete)
	const keys = "<Delete><Object><Key>small</Key></Object></Delete>"
	logged(s.expect(who, "(200)", "POST /bucket?delete", keys, "x-amz-checksum-crc32", crcB64([]byte(keys))), metadata.ChangeDelete)

	_, id, _ := strings.Cut(string(s.expect(who, "(200)", "POST /bucket/parts?uploads", "").body), "<UploadId>")
	id, _, _ = strings.Cut(id, "<")
	etag := s.expect(who, "(200)", "PUT /bucket/parts?partNumber=1&uploadId="+id, "x").Header.Get("ETag")
	parts := "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag></Part></CompleteMultipartUpload>"
	logged(s.expect(who, "(200)", "POST /bucket/parts?uploadId="+id, parts), metadata.ChangeComplete)
}

func TestAFormUploadOfAnySizeIsLoggedAsAPost(t *testing.T) {
	var engine *object.Engine
	s := newBrowserServer(t, Config{}, func(d *Deps) { engine = d.Engine.(*object.Engine) })
	s.Server = httptest.NewServer(s.handler)
	t.Cleanup(s.Close)
	logged := subscribeToOrigins(t, engine, s.iam.Root().Name)
	for _, size := range []int{1, streamedSize} {
		logged(s.expectPost(t, "(204)", s.signFields(t, "key"), string(random(size))), metadata.ChangePost)
	}
}
