package s3

import (
	"encoding/xml"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7/pkg/replication"

	"objstore/metadata"
	"objstore/s3/apierr"
)

// replicationDocument has one enabled rule for each argument, which holds its further elements.
func replicationDocument(rules ...string) string {
	document := "<ReplicationConfiguration><Role>dr</Role>"
	for _, r := range rules {
		document += "<Rule><Status>Enabled</Status>" + r + "<Destination><Bucket>arn:aws:s3:::copy</Bucket></Destination></Rule>"
	}
	return document + "</ReplicationConfiguration>"
}

func parseReplication(document string) (*metadata.ReplicationRule, string, error) {
	var in replicationXML
	if err := decodeXML(strings.NewReader(document), &in); err != nil {
		return nil, "", err
	}
	rule, err := in.configuration()
	return rule, string(in.document()), err
}

// replicationCases maps documents to their filters, or to the start of their errors.
func replicationCases() map[string]string {
	doc := replicationDocument
	edit := func(old, text string) string { return strings.Replace(doc(""), old, text, 1) }
	option := func(name, status string) string { return fmt.Sprintf("<%s><Status>%s</Status></%[1]s>", name, status) }
	prefix := func(n int) string { return "<Prefix>" + strings.Repeat("p", n) + "</Prefix>" }
	minio, _ := xml.Marshal(replication.Config{Role: "dr", Rules: []replication.Rule{{Status: replication.Enabled,
		Filter: replication.Filter{Prefix: "m/"}, Destination: replication.Destination{Bucket: "copy"}}}})
	return map[string]string{
		string(minio):                        "[{m/ false}]",
		doc("<Prefix> a&amp;&#13;</Prefix>"): "[{ a&\r true}]",
		doc("<Filter>\n</Filter>"):           "[{ false}]",
		edit("Enabled", " Disabled\n"):       "[]",

		edit("dr", "arn:aws:iam::000000000000:role/dr"):                 "[{ true}]",
		doc("<Filter><And><Prefix>a</Prefix></And></Filter>"):           "[{a false}]",
		doc("<Filter/>" + option("DeleteMarkerReplication", "Enabled")): "[{ true}]",
		doc("<Filter/>", "<Priority>2</Priority>"+prefix(1)):            "[{p true} { false}]",
		doc(option("ExistingObjectReplication", "Enabled")):             "[{ true}]",

		doc(option("ExistingObjectReplication", "Disabled")):  "NotImplemented: Status Disabled in ExistingObjectReplication",
		doc(option("DeleteReplication", "Enabled")):           "NotImplemented: Status Enabled in DeleteReplication",
		doc("<Filter><Tag><Key>k</Key></Tag></Filter>"):       "NotImplemented: Tag in Filter",
		doc("<Filter><prefix>a</prefix></Filter>"):            "NotImplemented: prefix in Filter",
		edit("<Bucket>", "<Account>1</Account><Bucket>"):      "NotImplemented: Account in Destination",
		strings.Replace(doc("", ""), "copy", "other", 1):      "NotImplemented: More than one Destination",
		doc("<Filter>logs/</Filter>"):                         "MalformedXML: Filter must contain elements",
		doc(prefix(1) + prefix(2)):                            "MalformedXML: Rule has more than one Prefix",
		doc(prefix(1) + "<Filter>" + prefix(2) + "</Filter>"): "MalformedXML: A Rule can have only one Prefix",
		doc("<Priority>-1</Priority>"):                        "MalformedXML: Priority",
		doc():                                                 "MalformedXML: The configuration needs a Rule",
		edit("Enabled", ""):                                   "MalformedXML: Status in Rule",
		"<Rule/>":                                             "MalformedXML: The root",
		edit("dr", ""):                                        "InvalidArgument: Role",
		edit("copy", "copy/../x"):                             "InvalidArgument: Bucket in Destination",
		doc("<ID>a</ID>", "<ID>a</ID>"):                       "InvalidArgument: Two rules",
		doc(prefix(1025)):                                     "InvalidArgument: A Prefix",
		doc("<Filter/>", prefix(1)):                           "InvalidRequest: The rules for the prefixes",
		doc(make([]string, 101)...):                           "InvalidRequest: Invalid XML",
	}
}

func TestReplicationDocuments(t *testing.T) {
	for document, want := range replicationCases() {
		var got string
		if rule, _, err := parseReplication(document); err != nil {
			got = fmt.Sprint(apierr.From(err).Code, ": ", apierr.From(err).Detail)
		} else if rule.Target == "dr" && rule.Bucket == "copy" {
			got = fmt.Sprint(rule.Filters)
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%.400s: got %q, expected %q", document, got, want)
		}
	}
}

// What GetBucketReplication returns can be put again, and means the same.
func FuzzReplicationXML(f *testing.F) {
	for document := range replicationCases() {
		f.Add(document)
	}
	f.Fuzz(func(t *testing.T, document string) {
		rule, stored, err := parseReplication(document)
		if err != nil {
			return
		}
		if again, text, err := parseReplication(stored); err != nil || text != stored || !reflect.DeepEqual(again, rule) {
			t.Fatalf("%+v is stored as %s, which is %+v, %v", rule, stored, again, err)
		}
	})
}
