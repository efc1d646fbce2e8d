package migrate

import (
	"encoding/xml"
	"fmt"
	"maps"
	"testing"

	"objstore/copier"
)

const vendorRules = `<LifecycleConfiguration xmlns="x"><ExpiryUpdatedAt>now</ExpiryUpdatedAt>
<Rule><ID>cold</ID><Transition><Days>1</Days></Transition></Rule>
<Rule><Filter><Unknown> a&amp;</Unknown></Filter><Expiration><Days>2</Days>
<ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration></Rule>
<Rule><ID>many</ID><Status>Enabled</Status><Filter/><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>
<NewerNoncurrentVersions>200</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>
<Rule><Status>Enabled</Status><Filter><Prefix> a&amp;</Prefix></Filter><Expiration><Days>2</Days>
<ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration></Rule></LifecycleConfiguration>`

func TestLifecycleRulesLoseActionsButNeverConditions(t *testing.T) {
	got, dropped, err := translateLifecycle([]byte(vendorRules))
	want := "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix> a&amp;</Prefix></Filter>" +
		"<Expiration><Days>2</Days></Expiration></Rule></LifecycleConfiguration>"
	if string(got) != want || len(dropped) != 5 || err != nil {
		t.Errorf("got %s, %q, %v", got, dropped, err)
	}
}

func TestADryRunForeseesTheRefusalOfAVoidDeny(t *testing.T) {
	b := &bucketSync{name: "data", dst: copier.Bucket{Absent: true}, record: record{},
		migration: &migration{Options: Options{DryRun: true}, log: newRecorder(nil)}}
	doc := []byte(`{"Version":"2012-10-17","Statement":
{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::data"}}`)
	if err := b.apply(t.Context(), &setting{name: "policy", want: doc, guards: mayDeny(doc)}); err == nil {
		t.Error("the bucket would be copied")
	}
}

func FuzzDocuments(f *testing.F) {
	f.Add(vendorRules)
	f.Add("from=1 policy= cors=2")
	f.Fuzz(func(t *testing.T, text string) {
		if r := parseRecord(text); !maps.Equal(r, parseRecord(r.String())) {
			t.Errorf("the record %q does not survive", r)
		}
		once, _, _ := translateLifecycle([]byte(text))
		twice, dropped, err := translateLifecycle(once)
		if err == nil && (dropped != nil || fingerprint(once) != fingerprint(twice)) {
			t.Errorf("%s became %s", once, twice)
		}
	})
}

func TestAWSEncryptionSettingsAreTranslated(t *testing.T) {
	const (
		config  = "<ServerSideEncryptionConfiguration><Rule>%s</Rule></ServerSideEncryptionConfiguration>"
		blocked = "<BlockedEncryptionTypes><EncryptionType>%s</EncryptionType></BlockedEncryptionTypes>"
		kms     = "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>%s</SSEAlgorithm><KMSMasterKeyID>%s" +
			"</KMSMasterKeyID></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>true</BucketKeyEnabled>"
	)
	for _, c := range []struct{ rule, want string }{
		{fmt.Sprintf(kms, "aws:kms:dsse", "arn:aws:kms:eu-west-1:1:key/a-1"), fmt.Sprintf(kms, "aws:kms", "a-1")},
		{fmt.Sprintf(blocked, "SSE-C"), fmt.Sprintf(blocked, "SSE-C") + "<BucketKeyEnabled>false</BucketKeyEnabled>"},
		{fmt.Sprintf(blocked, "NONE"), ""},
	} {
		var e copier.Element
		err := xml.Unmarshal(fmt.Appendf(nil, config, c.rule), &e)
		got := translateEncryption(e, "")
		if err != nil || fingerprint(got) != fingerprint(fmt.Appendf(nil, config, c.want)) {
			t.Errorf("%s became %s, %v", c.rule, got, err)
		}
	}
}
