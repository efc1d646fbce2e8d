package replication

import (
	"net/http"
	"slices"

	"objstore/internal/test/stores"
)

const expireTagged = `<LifecycleConfiguration><Rule><Status>Enabled</Status>
<Filter><Tag><Key>tmp</Key><Value>1</Value></Tag></Filter><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>
</Rule></LifecycleConfiguration>`

// keptThroughExpiry lets the old site expire objects that users keep at the live site. Of the keys that
// start with gone, only the marker is left there, as after the expiry of noncurrent versions.
func keptThroughExpiry(l *link) {
	if l.to.Nodes == nil {
		l.Skip("MinIO cannot replicate back")
	}
	kept := []string{"gone-held", "gone-late", "gone-untagged", "held", "late", "untagged"}
	all := append([]string{"gone-plain", "plain"}, kept...)
	l.start()
	for _, key := range all {
		l.put(key, "x", tagsHeader, "tmp=1")
	}
	l.drain()
	l.control("pause")
	for _, prefix := range []string{"/", "/gone-"} {
		l.Remove(l.to.Server, l.replica+prefix+"untagged", "tagging")
		l.Set(l.to.Server, l.replica+prefix+"held", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
	}
	l.Set(l.from.Server, l.bucket, "lifecycle", expireTagged)
	l.await(l.from, "the expiry", func() bool {
		return !slices.ContainsFunc(all, func(key string) bool { return l.served(l.from, l.bucket+"/"+key) != "" })
	})
	for _, v := range l.versions(l.from, l.bucket, "gone-") {
		if !v.IsDeleteMarker {
			l.remove(v.Key, "versionId="+v.VersionID)
		}
	}
	l.Remove(l.from.Server, l.bucket, "lifecycle")

	l.admin(l.to, "target", "add", l.replica, "--s3", l.from.URL, "--ca-file", l.cert.File,
		"--key-file", l.keyFile(l.from.AccessKey, l.from.SecretKey))
	l.Set(l.to.Server, l.replica, "replication", rule(l.replica, l.bucket, ""))
	l.wait(l.to, l.replica, blocked)
	for _, key := range []string{"/late", "/gone-late"} { // the walk has passed them
		l.Set(l.to.Server, l.replica+key, "tagging", stores.TagSet("tmp", "0"))
	}
	l.await(l.to, "a conflict for each kept key, and no other", func() bool {
		var listed []string
		for _, f := range l.failures(l.to, l.replica) {
			listed = append(listed, f.Key)
		}
		return slices.Equal(listed, kept)
	})
	l.admin(l.to, "replication", "resolve", l.replica, "--sender-wins")
	l.wait(l.to, l.replica, arrived)
	l.control("resume")
	l.drain()
	l.wait(l.to, l.replica, arrived)

	for s, bucket := range map[*site]string{l.from: l.bucket, l.to: l.replica} {
		for _, key := range all {
			if got := l.served(s, bucket+"/"+key); (got == "x") != slices.Contains(kept, key) {
				l.Fatalf("%s serves %q for %s", bucket, got, key)
			}
		}
		for _, key := range []string{"/held", "/gone-held"} {
			if h, _ := l.Call(s.Server, http.MethodHead, bucket+key, "", ""); h.Get(holdHeader) != "ON" {
				l.Errorf("%s%s has lost its legal hold", bucket, key)
			}
		}
	}
}
