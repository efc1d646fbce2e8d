package s3

import (
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

// expectAudit requires root's events since the last call, each as "OUTCOME RESOURCE DETAIL".
func (s *teamServer) expectAudit(want ...string) {
	s.t.Helper()
	var got []string
	for _, e := range s.takeEvents() {
		if e.User != s.root.Name || e.AccessKey != s.root.AccessKey || e.RequestID == "" {
			s.t.Errorf("the caller is missing in %+v", e)
		}
		got = append(got, string(e.Outcome)+" "+strings.TrimPrefix(e.Resource, "arn:aws:s3:::")+" "+e.Detail)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.t.Errorf("events:\n%q\nwant:\n%q", got, want)
	}
}

func TestEachRemovalOfAProtectionIsAudited(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /locked", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	s.takeEvents()
	ids := map[string]string{}
	for _, key := range []string{"a", "b", "c", "held"} {
		ids[key] = s.expect(s.root, "(200)", "PUT /locked/"+key, "data",
			lockModeHeader, "GOVERNANCE", lockUntilHeader, "2999-01-01T00:00:00Z").Header.Get("X-Amz-Version-Id")
	}
	bypass := []string{"X-Amz-Bypass-Governance-Retention", "true"}
	changed := func(op, key, detail string) string {
		return "changed locked/" + key + " " + op + ": version=" + ids[key] + " " + detail
	}
	s.expect(s.root, "(200)", "PUT /locked/held?legal-hold", legalHoldDoc("ON"))
	s.expect(s.root, "(204)", "DELETE /locked/a", "", bypass...) // only adds a marker
	s.expectAudit()

	s.expect(s.root, "(204)", "DELETE /locked/a?versionId="+ids["a"], "", bypass...)
	s.expectAudit(changed("DeleteObject", "a", bypassDetail))

	const sooner = "2998-01-01T00:00:00.000Z"
	s.expect(s.root, "(200)", "PUT /locked/b?retention", retentionDoc("GOVERNANCE", sooner), bypass...)
	s.expectAudit(changed("PutObjectRetention", "b", bypassDetail+" retention=GOVERNANCE until="+sooner))
	s.expect(s.root, "(200)", "PUT /locked/held?retention", "<Retention/>", bypass...)
	s.expectAudit(changed("PutObjectRetention", "held", bypassDetail+" retention=none"))

	body := ""
	for key, id := range ids {
		body += "<Object><Key>" + key + "</Key><VersionId>" + id + "</VersionId></Object>"
	}
	answer := s.expect(s.root, "AccessDenied", "POST /locked?delete", "<Delete>"+body+"</Delete>", bypass...)
	_, refusal, _ := strings.Cut(string(answer.body), "<Message>")
	refusal, _, _ = strings.Cut(refusal, "<")
	s.expectAudit(changed("DeleteObjects", "b", bypassDetail), changed("DeleteObjects", "c", bypassDetail),
		"denied locked/held DeleteObjects: "+refusal)

	s.expect(s.root, "(200)", "PUT /locked/held?legal-hold", legalHoldDoc("OFF"))
	s.expectAudit(changed("PutObjectLegalHold", "held", "legal-hold=OFF"))
	s.expect(s.root, "NoSuchKey", "PUT /locked/none?legal-hold", legalHoldDoc("OFF"))
	s.expectAudit("failed locked/none PutObjectLegalHold: version=current legal-hold=OFF: NoSuchKey")
}

func TestBucketSettingsAreAuditedWithTheirDocuments(t *testing.T) {
	s := startTeam(t)
	document := policyWith(allowing("s3:GetObject", "bucket/*", toEveryone))
	s.expect(s.root, "(204)", "PUT /bucket?policy", document)
	s.expectAudit("changed bucket PutBucketPolicy: " + document)

	document = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>" +
		"<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"
	document += strings.Repeat(" ", maxAuditedBody-len(document))
	s.expect(s.root, "(200)", "PUT /bucket?lifecycle", document+"  ")
	s.expectAudit("changed bucket PutBucketLifecycleConfiguration: " + document + "... (2 more bytes)")

	s.expect(s.root, "MalformedPolicy", "PUT /bucket?policy", `{"secret_key":"hush"}`)
	if e := s.takeEvents(); len(e) != 1 || strings.Contains(e[0].Detail, "hush") {
		t.Errorf("a file that is no policy: %+v", e)
	}
}

func TestANewSessionIsAuditedWithItsKey(t *testing.T) {
	s := startTeam(t)
	client := sts.New(sts.Options{Region: DefaultRegion, BaseEndpoint: &s.URL, HTTPClient: s.Client(),
		Credentials: credentials.NewStaticCredentialsProvider(s.root.AccessKey, string(s.root.Secret), "")})
	out, err := client.AssumeRole(t.Context(),
		&sts.AssumeRoleInput{RoleArn: new("arn:aws:iam::000000000000:role/any"), RoleSessionName: new("job")})
	s.check(out, err)
	s.expectAudit("allowed " + callerARN(s.root) + " key=" + *out.Credentials.AccessKeyId +
		" expires=" + out.Credentials.Expiration.Format("2006-01-02T15:04:05Z") + " name=job")
}
