package buckets

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"objstore/admin"
	"objstore/cluster"
	"objstore/console/internal/ui"
	"objstore/iam/policy"
)

const examplePolicy = `{
  "Version": "2012-10-17",
  "Statement": [
    {
      "Effect": "Allow",
      "Principal": {"AWS": "arn:aws:iam:::user/alice"},
      "Action": ["s3:ListBucket", "s3:GetObject"],
      "Resource": ["arn:aws:s3:::%[1]s", "arn:aws:s3:::%[1]s/*"]
    }
  ]
}`

// policyView is the data of bucket-policy.html.
type policyView struct {
	Tabs     tabs
	Bucket   string
	Document string // in the editor
	Version  string // of the stored policy that saving replaces; "" if there is none

	Stored   string // for display
	Conflict bool   // Stored is not what the user started from
	Public   bool
	Warnings []string

	CanSave, CanDelete bool
}

func newPolicyView(c *ui.Call, bucket string) *policyView {
	return &policyView{Bucket: bucket, CanSave: c.Viewer.Can("s3:PutBucketPolicy", bucket, ""),
		CanDelete: c.Viewer.Can("s3:DeleteBucketPolicy", bucket, "")}
}

// Example returns a policy for this bucket.
func (v *policyView) Example() string { return fmt.Sprintf(examplePolicy, v.Bucket) }

func (v *policyView) render(c *ui.Call) error {
	v.Tabs = newTabs(c, v.Bucket, "policy")
	return c.Render("bucket-policy.html", "Policy of "+v.Bucket, v)
}

// load reads the stored policy, and returns it for the editor.
func (v *policyView) load(c *ui.Call) (string, error) {
	var stored []byte
	switch _, err := c.S3(subresource(http.MethodGet, v.Bucket, "policy"), &stored); {
	case errorCode(err) == "NoSuchBucketPolicy":
		v.Version = ""
		return "", nil
	case err != nil:
		return "", err
	}
	document := readable(stored)
	v.Version, v.Stored = fingerprint(stored), ui.VisibleLines(document)
	v.review(c, stored)
	return document, nil
}

// review notes what the author of a stored policy may not expect.
func (v *policyView) review(c *ui.Call, stored []byte) {
	parsed, err := policy.Parse(stored, policy.Bucket, v.Bucket)
	if err != nil {
		v.Warnings = []string{"This node cannot read the policy: " + err.Error()}
		return
	}
	v.Public, v.Warnings = parsed.Public(), policy.Warnings(stored, policy.Bucket, v.Bucket, userExists(c))
}

// userExists returns a check that reads the directory when it is first needed. If the viewer cannot
// read it, every user may exist.
func userExists(c *ui.Call) func(policy.Principal) bool {
	if !c.Viewer.Can("admin:ListIdentities", "", "") {
		return nil
	}
	directory := sync.OnceValues(func() (admin.Identities, error) { return c.Admin().Identities(c.R.Context()) })
	return func(p policy.Principal) bool {
		all, err := directory()
		return err != nil || p.ID == cluster.RootID || cluster.FoldName(p.Name) == cluster.RootName ||
			slices.ContainsFunc(all.Users, func(u admin.User) bool { return u.ID == p.ID || strings.EqualFold(u.Name, p.Name) })
	}
}

// readable indents a policy that is all on one line, unless it would then be too large to save.
func readable(document []byte) string {
	var indented bytes.Buffer
	if bytes.Contains(bytes.TrimSpace(document), []byte("\n")) ||
		json.Indent(&indented, document, "", "  ") != nil || indented.Len() > policy.MaxSize {
		return string(document)
	}
	return indented.String()
}

func showPolicy(c *ui.Call, bucket string) (err error) {
	v := newPolicyView(c, bucket)
	if v.Document, err = v.load(c); err != nil {
		return err
	}
	return v.render(c)
}

func savePolicy(c *ui.Call, bucket string) error {
	v := newPolicyView(c, bucket)
	v.Document, v.Version = c.Text("document"), c.Field("version")
	if c.Problem = v.save(c); c.Problem != nil {
		v.CanSave = true // the text stays, even if the right to save it is gone
		return v.render(c)
	}
	return c.Redirect(ui.URL("bucket/policy", "bucket", bucket), "Saved the policy.")
}

func (v *policyView) save(c *ui.Call) error {
	shown := v.Version
	if _, err := v.load(c); err != nil {
		return err
	}
	switch v.Conflict = v.Version != shown; {
	case v.Conflict && v.Version == "":
		return conflict("Someone else has deleted the policy, so your text was not saved. Save again to create it.")
	case v.Conflict:
		return conflict("Someone else has changed the policy, so your text was not saved. " +
			"Compare it with the stored policy, and save again to replace that.")
	case strings.TrimSpace(v.Document) == "":
		return ui.Invalid(`The text is empty, so nothing was saved. To remove a policy, choose "Delete policy".`)
	}
	_, err := c.S3(putSetting(v.Bucket, "policy", []byte(v.Document)), nil)
	return notSaved(err)
}

func deletePolicy(c *ui.Call, bucket string) (err error) {
	v := newPolicyView(c, bucket)
	if v.Document, err = v.load(c); err != nil {
		return err
	}
	if v.Version != "" && v.Version != c.Field("version") {
		c.Problem = conflict("Someone else has changed the policy, so it was not deleted. This is the new policy.")
	} else {
		_, c.Problem = c.S3(subresource(http.MethodDelete, bucket, "policy"), nil)
	}
	if c.Problem != nil {
		return v.render(c)
	}
	return c.Redirect(ui.URL("bucket/policy", "bucket", bucket), "Deleted the policy.")
}
