package migrate

import (
	"errors"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"objstore/copier"
	"objstore/copier/exclude"
	"objstore/internal/format/frozentext"
)

func TestExclusionsMatchKeysAsPeopleWriteThem(t *testing.T) {
	const key = "sets/v1/a [1]\\b\n.tmp"
	for pattern, want := range map[string][2]bool{ // for the sources old and old/photos/sets
		"photos/" + key: {true, true}, key: {true, true}, "*.tmp": {true, true}, "photos/sets/v1": {true, true},
		"old/photos/sets/v1/": {true, true}, "s3://photos/sets/v?": {true, true}, "**/v1": {true, true},
		"sets/": {true, false}, "sets": {true, false}, "*/sets/": {true, false}, "v1/": {false, true}, "v[0-9]": {false, true},
		"photo*": {}, "*.tm": {}, "other/sets/*": {}, "v?1/*": {}, `*\?`: {},
	} {
		for i, o := range []Options{{}, {FromBucket: true, Folder: "sets/"}} {
			p, err := exclude.Parse(pattern)
			o.Address, o.Exclude = "old", []*exclude.Pattern{p}
			if b := (&migration{Options: o}).newBucketSync("photos", time.Time{}); err != nil || b.excludes(key) != want[i] {
				t.Errorf("%q below %q: want %t, %v", pattern, o.Folder, want[i], err)
			}
		}
	}
}

func TestABucketsNameExcludesNoFolderOfAnotherBucket(t *testing.T) {
	for pattern, want := range map[string]bool{"logs": false, "logs/": true} {
		p, err := exclude.Parse(pattern)
		m := &migration{Options: Options{Exclude: []*exclude.Pattern{p}}, createdThere: map[string]time.Time{"logs": {}}}
		if err != nil || !m.excludesBucket("logs") || m.newBucketSync("photos", time.Time{}).excludes("logs/a") != want {
			t.Errorf("%q: want %t, %v", pattern, want, err)
		}
	}
}

func TestARecordFitsIntoOneTag(t *testing.T) {
	d := copier.Digest()
	r := record{idField: d[:copier.IDLength], addressField: d, createdField: d, versioningField: "E"}
	for name := range strings.FieldsSeq("tagging policy publicAccessBlock cors lifecycle object-lock encryption") {
		r[name] = d
	}
	if n := len(r.String()); n > 256 {
		t.Errorf("%d characters", n)
	}
}

func TestARecordOfRelease05IsRecognized(t *testing.T) {
	const folder = "\U0001FAE9/"
	old := copier.Form(frozentext.Unicode15)
	m := &migration{Options: Options{Folder: folder, Prefix: folder, ToBucket: "to", ToFolder: "v1/"}, source: &copier.Store{URL: &url.URL{Host: "old"}}}
	b := m.newBucketSync("from", time.Time{})
	b.record = record{idField: "earlier", addressField: copier.Digest("old"), pathField: b.path(old), "tagging": tagsDigest(old, map[string]string{"t": folder})}
	tags := map[string]string{guestTag + "earlier": b.record.String(), b.finishedName(old, folder): strconv.Itoa(len(folder))}
	if _, err := b.loadRecord(tags); b.record[idField] != "earlier" || !errors.Is(err, errFinished) {
		t.Errorf("the record is %v, and the error %v", b.record, err)
	}
	for _, value := range []string{"changed here", folder} {
		digest := func(f copier.Form) string { return tagsDigest(f, map[string]string{"t": value}) }
		b.record.renew("tagging", digest)
		if (b.record["tagging"] == digest(copier.Written)) != (value == folder) {
			t.Errorf("the tag %q is misjudged", value)
		}
	}
}
