package s3

import (
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/metadata"
)

const (
	farFuture    = "2140-01-31T12:00:00.000Z"
	bypassOption = "x-amz-bypass-governance-retention"
)

// lockConfigDoc takes the elements of DefaultRetention, or "" for none.
func lockConfigDoc(defaults string) string {
	if defaults != "" {
		defaults = "<Rule><DefaultRetention>" + defaults + "</DefaultRetention></Rule>"
	}
	return "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>" + defaults + "</ObjectLockConfiguration>"
}

func retentionDoc(mode, until string) string {
	return "<Retention><Mode>" + mode + "</Mode><RetainUntilDate>" + until + "</RetainUntilDate></Retention>"
}

func legalHoldDoc(status string) string {
	return "<LegalHold><Status>" + status + "</Status></LegalHold>"
}

func startLocked(t *testing.T) *versionedServer {
	t.Helper()
	s := startVersioned(t)
	s.call("(200)", "PUT", "/bucket?object-lock", lockConfigDoc(""))
	return s
}

func TestLockConfiguration(t *testing.T) {
	s := startVersioned(t)
	s.setVersioning("Suspended")
	s.call("InvalidBucketState", "PUT", "/bucket?object-lock", lockConfigDoc(""))
	s.setVersioning("Enabled")
	for defaults, code := range map[string]string{
		"<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>": "MalformedXML",
		"<Mode>GOVERNANCE</Mode>":                               "MalformedXML",
		"<Mode>governance</Mode><Days>1</Days>":                 "MalformedXML",
		"<Mode>GOVERNANCE</Mode><Days>0</Days>":                 "InvalidRetentionPeriod",
		"<Mode>GOVERNANCE</Mode><Days>4294967297</Days>":        "InvalidRetentionPeriod",
		"<Mode>GOVERNANCE</Mode><Years>-1</Years>":              "InvalidRetentionPeriod",
		"<Mode>GOVERNANCE</Mode><Years>101</Years>":             "InvalidRetentionPeriod",
		"<Mode>GOVERNANCE</Mode><Days>1</Days><EventHold/>":     "NotImplemented",
	} {
		s.call(code, "PUT", "/bucket?object-lock", lockConfigDoc(defaults))
	}
	s.call("MalformedXML", "PUT", "/bucket?object-lock", strings.Replace(lockConfigDoc(""), ">Enabled<", ">Disabled<", 1))
	s.expectCode(t, "InvalidRequest", "PUT", "/bucket?object-lock", lockConfigDoc(""))
	s.call("ObjectLockConfigurationNotFoundError", "GET", "/bucket?object-lock", "")
	for _, rule := range []*types.ObjectLockRule{{DefaultRetention: &types.DefaultRetention{Mode: "GOVERNANCE", Days: new(int32(3))}},
		{DefaultRetention: &types.DefaultRetention{Mode: "COMPLIANCE", Years: new(int32(100))}}, nil} {
		config := &types.ObjectLockConfiguration{ObjectLockEnabled: "Enabled", Rule: rule}
		s.check(s.client.PutObjectLockConfiguration(t.Context(), &awss3.PutObjectLockConfigurationInput{Bucket: new("bucket"), ObjectLockConfiguration: config}))
		out, err := s.client.GetObjectLockConfiguration(t.Context(), &awss3.GetObjectLockConfigurationInput{Bucket: new("bucket")})
		if err != nil || !reflect.DeepEqual(out.ObjectLockConfiguration, config) {
			t.Fatalf("%+v, %v", out, err)
		}
	}
	s.call("InvalidBucketState", "PUT", "/bucket?versioning", "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>")
}

func TestDefaultRetentionAppliesUnlessTheUploadSetsOne(t *testing.T) {
	s := startLocked(t)
	s.call("(200)", "PUT", "/bucket?object-lock", lockConfigDoc("<Mode>COMPLIANCE</Mode><Days>2</Days>"))
	id := s.expectOK(t, "PUT", "/bucket/key", "data").Header.Get(versionHeader)
	head, err := s.client.HeadObject(t.Context(), &awss3.HeadObjectInput{Bucket: new("bucket"), Key: new("key")})
	if err != nil || head.ObjectLockMode != "COMPLIANCE" || head.ObjectLockRetainUntilDate.Sub(*head.LastModified).Truncate(time.Second) != 48*time.Hour {
		t.Fatalf("%+v, %v", head, err)
	}
	s.call("AccessDenied", "DELETE", "/bucket/key?versionId="+id, "")
	s.put("key", "data", lockModeHeader, "governance", lockUntilHeader, "2140-01-31T13:00:00.0009+01:00")
	s.expectHeaders(s.call("(200)", "GET", "/bucket/key", ""), lockModeHeader, "GOVERNANCE", lockUntilHeader, farFuture, legalHoldHeader, "")
}

func TestEveryKindOfUploadSetsALock(t *testing.T) {
	s := startLocked(t)
	lock := []string{lockModeHeader, "COMPLIANCE", lockUntilHeader, farFuture, legalHoldHeader, "ON"}
	s.check(s.client.PutObject(t.Context(), &awss3.PutObjectInput{Bucket: new("bucket"), Key: new("put"), Body: strings.NewReader("data"),
		ObjectLockMode: "COMPLIANCE", ObjectLockRetainUntilDate: new(time.Date(2140, 1, 31, 12, 0, 0, 0, time.UTC)), ObjectLockLegalHoldStatus: "ON"}))
	s.put("copy", "", append(lock, "x-amz-copy-source", "bucket/put")...)
	target, list := s.multipart("parts", "data", lock...)
	s.call("(200)", "POST", target, list)
	for _, key := range []string{"put", "copy", "parts"} {
		a := s.call("(200)", "HEAD", "/bucket/"+key, "")
		s.expectHeaders(a, lock...)
		s.call("AccessDenied", "DELETE", "/bucket/"+key+"?versionId="+a.Header.Get(versionHeader), "", bypassOption, "true")
	}
	s.put("unlocked", "", "x-amz-copy-source", "bucket/put")
	s.expectHeaders(s.call("(200)", "HEAD", "/bucket/unlocked", ""), lockModeHeader, "", legalHoldHeader, "")
}

func TestInvalidLocksChangeNothing(t *testing.T) {
	s := startLocked(t)
	s.put("key", "data")
	commands := s.router.Commands.Load()
	for _, headers := range [][]string{{lockModeHeader, "GOVERNANCE"}, {lockUntilHeader, farFuture}, {lockModeHeader, "STRICT", lockUntilHeader, farFuture},
		{lockModeHeader, "GOVERNANCE", lockUntilHeader, "2001-01-01T00:00:00Z"}, {lockModeHeader, "GOVERNANCE", lockUntilHeader, "2140-01-31"},
		{lockModeHeader, "GOVERNANCE", lockUntilHeader, "9999-12-31T23:00:00-05:00"}, {legalHoldHeader, "yes"}, {legalHoldHeader, "OFF", legalHoldHeader, "ON"}} {
		s.call("InvalidArgument", "PUT", "/bucket/key", "other", headers...)
		s.call("InvalidArgument", "POST", "/bucket/key?uploads", "", headers...)
		s.call("InvalidArgument", "PUT", "/bucket/copy", "", append(headers, "x-amz-copy-source", "bucket/key")...)
	}
	s.call("NotImplemented", "PUT", "/bucket/key", "other", "x-amz-object-lock-event-hold", "ON")
	s.call("InvalidArgument", "PUT", "/bucket/key?retention", retentionDoc("GOVERNANCE", "2001-01-01T00:00:00Z"))
	for _, doc := range []string{"", retentionDoc("governance", farFuture), retentionDoc("", farFuture), retentionDoc("GOVERNANCE", "")} {
		s.call("MalformedXML", "PUT", "/bucket/key?retention", doc)
	}
	s.call("NotImplemented", "PUT", "/bucket/key?retention", "<Retention><EventHold>ON</EventHold></Retention>")
	s.call("MalformedXML", "PUT", "/bucket/key?legal-hold", legalHoldDoc("abc"))
	// These lack a checksum.
	s.expectCode(t, "InvalidRequest", "PUT", "/bucket/key?retention", retentionDoc("GOVERNANCE", farFuture))
	s.expectCode(t, "InvalidRequest", "PUT", "/bucket/key?legal-hold", legalHoldDoc("ON"))
	if n := s.router.Commands.Load() - commands; n != 0 {
		t.Errorf("%d commands were proposed", n)
	}
}

func TestLocksNeedABucketWithObjectLock(t *testing.T) {
	s := startVersioned(t)
	id := s.expectOK(t, "PUT", "/bucket/key", "data", legalHoldHeader, "OFF").Header.Get(versionHeader)
	for target, doc := range map[string]string{"/bucket/key?retention": retentionDoc("GOVERNANCE", farFuture), "/bucket/key?legal-hold": legalHoldDoc("ON")} {
		s.call("InvalidRequest", "PUT", target, doc)
		s.call("InvalidRequest", "GET", target, "")
	}
	s.call("InvalidRequest", "PUT", "/bucket/key", "other", legalHoldHeader, "ON")
	s.call("InvalidRequest", "POST", "/bucket/key?uploads", "", lockModeHeader, "GOVERNANCE", lockUntilHeader, farFuture)
	s.expectHistory("key " + id + " latest")
}

func TestRetentionCanOnlyBeExtendedUnlessGovernanceIsBypassed(t *testing.T) {
	s := startLocked(t)
	const earlier, later = "2139-01-01T00:00:00Z", "2141-01-01T00:00:00Z"
	for _, tc := range []struct{ mode, change, plain, bypassed string }{
		{"GOVERNANCE", retentionDoc("GOVERNANCE", later), "(200)", "(200)"},
		{"GOVERNANCE", retentionDoc("GOVERNANCE", earlier), "AccessDenied", "(200)"},
		{"GOVERNANCE", retentionDoc("COMPLIANCE", farFuture), "AccessDenied", "(200)"},
		{"GOVERNANCE", "<Retention/>", "AccessDenied", "(200)"},
		{"COMPLIANCE", retentionDoc("COMPLIANCE", later), "(200)", "(200)"},
		{"COMPLIANCE", retentionDoc("COMPLIANCE", earlier), "AccessDenied", "AccessDenied"},
		{"COMPLIANCE", retentionDoc("GOVERNANCE", later), "AccessDenied", "AccessDenied"},
		{"COMPLIANCE", "<Retention/>", "AccessDenied", "AccessDenied"},
	} {
		target := "/bucket/key?retention&versionId=" + s.put("key", "data", lockModeHeader, tc.mode, lockUntilHeader, farFuture)
		s.call(tc.plain, "PUT", target, tc.change, bypassOption, "false")
		s.call(tc.bypassed, "PUT", target, tc.change, bypassOption, "true")
	}
}

func TestRetentionProtectsAVersionUntilItEnds(t *testing.T) {
	s, ctx := startLocked(t), t.Context()
	governed, complying := s.put("key", "1"), s.put("key", "2")
	s.call("NoSuchObjectLockConfiguration", "GET", "/bucket/key?retention", "")
	until := time.Now().Add(time.Hour).Truncate(time.Millisecond).UTC()
	var entries []types.ObjectIdentifier
	for i, id := range []string{governed, complying} {
		retention := &types.ObjectLockRetention{Mode: []types.ObjectLockRetentionMode{"GOVERNANCE", "COMPLIANCE"}[i], RetainUntilDate: &until}
		s.check(s.client.PutObjectRetention(ctx, &awss3.PutObjectRetentionInput{Bucket: new("bucket"), Key: new("key"), VersionId: &id, Retention: retention}))
		out, err := s.client.GetObjectRetention(ctx, &awss3.GetObjectRetentionInput{Bucket: new("bucket"), Key: new("key"), VersionId: &id})
		if err != nil || out.Retention.Mode != retention.Mode || !out.Retention.RetainUntilDate.Equal(until) {
			t.Fatalf("%+v, %v", out, err)
		}
		s.call("AccessDenied", "DELETE", "/bucket/key?versionId="+id, "")
		entries = append(entries, types.ObjectIdentifier{Key: new("key"), VersionId: &id})
	}
	marker := s.remove("key")
	s.call("MethodNotAllowed", "PUT", "/bucket/key?retention&versionId="+marker, retentionDoc("GOVERNANCE", farFuture))
	for deleted, bypass := range []bool{false, true} {
		out, err := s.client.DeleteObjects(ctx, &awss3.DeleteObjectsInput{Bucket: new("bucket"), BypassGovernanceRetention: &bypass, Delete: &types.Delete{Objects: entries}})
		if err != nil || len(out.Deleted) != deleted || len(out.Errors) != 2-deleted {
			t.Fatalf("bypass %v: %+v, %v", bypass, out, err)
		}
		if last := out.Errors[1-deleted]; aws.ToString(last.Code) != "AccessDenied" || aws.ToString(last.VersionId) != complying {
			t.Errorf("bypass %v: %+v", bypass, last)
		}
	}
	s.expectHistory("key "+marker+" marker latest", "key "+complying)
	s.call("(204)", "DELETE", "/bucket/key?versionId="+s.put("key", "3", lockModeHeader, "GOVERNANCE", lockUntilHeader, farFuture), "", bypassOption, "true")
	s.router.Ahead.Store(int64(2 * time.Hour))
	s.call("(204)", "DELETE", "/bucket/key?versionId="+complying, "")
}

func TestALegalHoldProtectsAVersionUntilItIsLifted(t *testing.T) {
	s := startLocked(t)
	id := s.put("key", "held")
	s.put("key", "newer")
	for _, step := range []struct {
		status types.ObjectLockLegalHoldStatus
		delete string
	}{{"ON", "AccessDenied"}, {"OFF", "(204)"}} {
		s.check(s.client.PutObjectLegalHold(t.Context(), &awss3.PutObjectLegalHoldInput{Bucket: new("bucket"), Key: new("key"), VersionId: &id,
			LegalHold: &types.ObjectLockLegalHold{Status: step.status}}))
		out, err := s.client.GetObjectLegalHold(t.Context(), &awss3.GetObjectLegalHoldInput{Bucket: new("bucket"), Key: new("key"), VersionId: &id})
		if err != nil || out.LegalHold.Status != step.status {
			t.Fatalf("%+v, %v", out, err)
		}
		s.call("NoSuchObjectLockConfiguration", "GET", "/bucket/key?legal-hold", "")
		s.call(step.delete, "DELETE", "/bucket/key?versionId="+id, "", bypassOption, "true")
	}
}

func FuzzLockHeaders(f *testing.F) {
	f.Add("GOVERNANCE", farFuture, "ON")
	f.Add("compliance", "99991231T235959-0100", "")
	f.Fuzz(func(t *testing.T, mode, until, hold string) {
		now := time.Unix(1e9, 0)
		lock, err := parseLockHeaders(http.Header{lockModeHeader: {mode}, lockUntilHeader: {until}, legalHoldHeader: {hold}}, now)
		if err != nil {
			return
		}
		if (mode == "") != (lock.Retention.Mode == metadata.NoRetention) || (hold == "") != (lock.Hold == metadata.HoldUnset) {
			t.Fatalf("a header was dropped: %+v", lock)
		}
		shown := time.UnixMilli(lock.Retention.Until).UTC().Format(retainUntilLayout)
		if again, err := parseRetainUntil(shown, now, 0); mode != "" && (err != nil || again != lock.Retention.Until) {
			t.Fatalf("%q is shown as %q: %d, %v", until, shown, again, err)
		}
	})
}

func FuzzVersioningAndLockXML(f *testing.F) {
	for _, seed := range []string{"<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>", lockConfigDoc(""),
		lockConfigDoc("<Mode>COMPLIANCE</Mode><Years>1</Years>"), retentionDoc("GOVERNANCE", farFuture), "<Retention/>", legalHoldDoc("ON")} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, doc string) {
		var (
			versioning versioningXML
			config     lockConfigXML
			retention  retentionXML
			hold       legalHoldXML
			cmd        metadata.Command
			err        error
		)
		is := func(v any) bool { return decodeXML(strings.NewReader(doc), v) == nil }
		switch {
		case is(&versioning):
			cmd.Op, cmd.Setting = metadata.OpConfigure, metadata.SetVersioning
			cmd.Settings.Versioning, err = versioning.state()
		case is(&config):
			cmd.Op, cmd.Setting = metadata.OpConfigure, metadata.SetLock
			cmd.Settings.Lock, err = config.config()
		case is(&retention):
			cmd.Op, cmd.Key = metadata.OpSetRetention, "key"
			cmd.Lock.Retention, err = retention.retention(time.Unix(1e9, 0))
		case is(&hold):
			cmd.Op, cmd.Key = metadata.OpSetLegalHold, "key"
			cmd.Lock.Hold, err = hold.hold()
		default:
			return
		}
		if err == nil {
			expectValidCommand(t, &cmd)
		}
	})
}
