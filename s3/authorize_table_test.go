package s3

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/policy"
	"objstore/internal/oerr"
)

// sampleRequest is a request for an operation, with the actions that docs/authentication.md lists for it.
type sampleRequest struct {
	op         operation
	line, body string
	headers    []string
	actions    []string
}

// sampleRequests returns a request for every row of the operation table, and another for each row that takes a version.
func sampleRequests(uploadID string) []sampleRequest {
	versionActions := map[string]string{"s3:GetObject": "s3:GetObjectVersion", "s3:GetObjectAcl": "s3:GetObjectVersionAcl",
		"s3:PutObjectAcl": "s3:PutObjectVersionAcl", "s3:GetObjectAttributes": "s3:GetObjectVersionAttributes",
		"s3:GetObjectTagging": "s3:GetObjectVersionTagging", "s3:PutObjectTagging": "s3:PutObjectVersionTagging",
		"s3:DeleteObjectTagging": "s3:DeleteObjectVersionTagging", "s3:DeleteObject": "s3:DeleteObjectVersion"}
	values := strings.NewReplacer(" ", "&", "uploadId", "partNumber=1&uploadId="+uploadID, "list-type", "list-type=2")
	var samples []sampleRequest
	for _, op := range operations() {
		s := sampleRequest{op: op, actions: []string{op.action}}
		s.line = op.method + " " + [...]string{"/", "/bucket", "/bucket/key"}[op.level] + "?" + values.Replace(op.query)
		if op.method != http.MethodPut {
			s.line = strings.Replace(s.line, "partNumber=1&", "", 1)
		}
		if op.header != "" {
			s.headers = []string{op.header, "bucket/source"}
		}
		switch op.name {
		case "CopyObject", "UploadPartCopy", "GetObjectAttributes":
			s.actions = append(s.actions, "s3:GetObject")
		case opBatchGet:
			s.body = `{"entries":[{"key":"key"}]}`
		case "DeleteObjects":
			s.body = "<Delete><Object><Key>key</Key></Object></Delete>"
		}
		samples = append(samples, s)
		if strings.Contains(op.params, "versionId") {
			s.line, s.actions = s.line+"&versionId=null", slices.Clone(s.actions)
			for i, action := range s.actions {
				if versioned := versionActions[action]; versioned != "" {
					s.actions[i] = versioned
				}
			}
			samples = append(samples, s)
		}
	}
	return samples
}

//test:race-soak
func TestEveryOperationNeedsExactlyItsActions(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket/source", "data")
	upload := s.expect(s.root, "(200)", "POST /bucket/key?uploads", "").element("UploadId")
	nobody := s.user()
	for _, sample := range sampleRequests(upload) {
		s.expect(s.root, "(200)", "PUT /bucket/key", "data")
		refused := map[string]*iam.Identity{"an anonymous caller": nil, "a user without rights": nobody}
		if sample.op.name == "PostObject" {
			delete(refused, "an anonymous caller") // it would be read as a form, which has its own tests
		}
		known := slices.Contains(policy.Actions(), sample.op.action)
		if !known && sample.op.handle != nil {
			t.Errorf("no policy can name %s", sample.op.action)
		}
		for _, action := range sample.actions {
			if known {
				without := action
				if strings.HasPrefix(action, "s3:GetObject") { // and without what reconsiderRead accepts instead
					without += " s3:ListBucket " + strings.Replace(action, "Version", "", 1)
				}
				refused["a user without "+action] = s.user(strings.Replace(allowing(without, "*"), "Action", "NotAction", 1))
			}
		}
		for name, who := range refused {
			s.takeEvents()
			before := s.engineCalls()
			a := s.send(t, s.build(who, sample.line, sample.body, sample.headers...))
			if !isRefusal(a) {
				t.Errorf("%s admitted %s: %d %s", sample.op.name, name, a.StatusCode, a.body)
			}
			if after := s.engineCalls(); after != before {
				t.Errorf("%s by %s reached the engine: %s, then %s", sample.op.name, name, before, after)
			}
			if e := s.takeEvents(); len(e) != 1 || e[0].Outcome != audit.Denied || !slices.Contains(append(sample.actions, sample.op.action), e[0].Action) {
				t.Errorf("%s by %s was audited as %+v", sample.op.name, name, e)
			}
		}
		if known {
			who := s.user(allowing(strings.Join(sample.actions, " "), "*"))
			if a := s.send(t, s.build(who, sample.line, sample.body, sample.headers...)); isRefusal(a) || a.StatusCode == http.StatusInternalServerError {
				t.Errorf("%s refused a user with %v: %d %s", sample.line, sample.actions, a.StatusCode, a.body)
			}
		}
	}
}

// isRefusal also covers HEAD, which has no error code, and DeleteObjects and batches, which have one for each key.
func isRefusal(a answer) bool {
	return a.code() == "AccessDenied" || a.StatusCode == http.StatusForbidden || strings.Contains(string(a.body), `"code":"AccessDenied"`)
}

func TestNoHandlerRunsWithoutAuthorization(t *testing.T) {
	for _, methods := range newRouter(operations()).rows {
		for _, routes := range methods {
			for _, row := range routes {
				if row.handle == nil {
					continue
				}
				// A handler that ran would panic on this empty request.
				if err := row.handle(&request{op: row}); !oerr.Is(err, oerr.Internal) {
					t.Errorf("%s: %v", row.name, err)
				}
			}
		}
	}
}
