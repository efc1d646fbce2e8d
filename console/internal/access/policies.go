package access

import (
	"crypto/sha256"
	"fmt"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/iam/policy"
)

// examplePolicy is the text that a new policy starts with.
const examplePolicy = `{
  "Version": "2012-10-17",
  "Statement": [
    {
      "Effect": "Allow",
      "Action": ["s3:ListBucket", "s3:GetObject"],
      "Resource": ["arn:aws:s3:::example-bucket", "arn:aws:s3:::example-bucket/*"]
    }
  ]
}
`

type policyRow struct {
	admin.Policy
	Summary       string
	Users, Groups nameList
}

func showPolicies(c *ui.Call) error {
	all, f, err := load(c, "policies")
	if err != nil {
		return err
	}
	var p pager
	all.Policies, p = paginate("policies", c.R.URL.Query(), all.Policies, func(p admin.Policy) []string { return []string{p.Name, p.Document} })
	var rows []policyRow
	for _, use := range admin.PolicyUses(all) {
		rows = append(rows, policyRow{use.Policy, summary(use.Policy), shorten("user", use.Users), shorten("group", use.Groups)})
	}
	return c.Render("policies.html", "Policies", listPage{f, p, rows})
}

type policyPage struct {
	frame
	Policy        admin.Policy
	Summary, Text string
	Warnings      []string
	Holders       []holder // on this page
	Pager         pager
}

// holder is a user or a group that a policy is attached to.
type holder struct{ Kind, Name string }

func holdersOf(all admin.Identities, p admin.Policy) []holder {
	all.Policies = []admin.Policy{p}
	use := admin.PolicyUses(all)[0]
	var holders []holder
	for _, name := range use.Groups {
		holders = append(holders, holder{"group", name})
	}
	for _, name := range use.Users {
		holders = append(holders, holder{"user", name})
	}
	return holders
}

// loadPolicy is load for the page of the policy that the URL names.
func loadPolicy(c *ui.Call) (p admin.Policy, all admin.Identities, f frame, err error) {
	if all, f, err = load(c, "policies"); err == nil {
		p, err = findPolicy(all, c.Query("name"))
	}
	return p, all, f, err
}

func showPolicy(c *ui.Call) error {
	p, all, f, err := loadPolicy(c)
	if err != nil {
		return err
	}
	page := policyPage{frame: f, Policy: p, Summary: summary(p), Text: ui.VisibleLines(p.Document)}
	if !p.BuiltIn {
		page.Warnings = policy.Warnings([]byte(p.Document), policy.Identity, "", nil)
	}
	page.Holders, page.Pager = paginate("policy", c.R.URL.Query(), holdersOf(all, p), func(h holder) []string { return []string{h.Name} })
	return c.Render("policy.html", "Policy "+p.Name, page)
}

// editorPage needs no directory, so a refused text comes back even if the cluster does not answer.
type editorPage struct {
	frame
	New            bool
	Name, Document string
	Version        string // of the stored document that saving replaces; "" if there is none
	Current        string // the stored document, if someone else has changed it
}

func (e editorPage) render(c *ui.Call) error {
	if e.New {
		return c.Render("policy-edit.html", "Create a policy", e)
	}
	return c.Render("policy-edit.html", "Edit policy "+e.Name, e)
}

func versionOf(p admin.Policy) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(p.Document))) }

func showNewPolicy(c *ui.Call) error {
	all, f, err := load(c, "policies")
	if err != nil {
		return err
	}
	original := admin.Policy{Document: examplePolicy}
	if name := c.Query("copy"); name != "" {
		if original, err = findPolicy(all, name); err != nil {
			return err
		}
	}
	return editorPage{frame: f, New: true, Document: original.Document}.render(c)
}

func createPolicy(c *ui.Call) error {
	e := editorPage{frame: newFrame(c, "policies"), New: true, Name: c.Field("name"), Document: c.Text("document")}
	all, err := c.Admin().Identities(c.R.Context())
	if err != nil {
		return refuse(c, err, e.render)
	}
	if p, err := findPolicy(all, e.Name); err == nil {
		return refuse(c, conflict("Policy %s already exists, and was not replaced. Choose another name.", p.Name), e.render)
	}
	return e.save(c, "Created policy "+e.Name+". Attach it on the page of a user or a group.")
}

func showPolicyEditor(c *ui.Call) error {
	p, _, f, err := loadPolicy(c)
	if err != nil {
		return err
	}
	if p.BuiltIn {
		return c.Redirect(ui.URL("new-policy", "copy", p.Name), "")
	}
	return editorPage{frame: f, Name: p.Name, Document: p.Document, Version: versionOf(p)}.render(c)
}

func updatePolicy(c *ui.Call) error {
	e := editorPage{frame: newFrame(c, "policies"), Name: c.Query("name"), Document: c.Text("document"), Version: c.Field("version")}
	all, err := c.Admin().Identities(c.R.Context())
	if err != nil {
		return refuse(c, err, e.render)
	}
	switch p, err := findPolicy(all, e.Name); {
	case err != nil && e.Version != "":
		e.Version = ""
		return refuse(c, conflict("Someone else has deleted this policy, so your text was not saved. Save again to create it."), e.render)
	case err == nil && e.Version != versionOf(p):
		e.Version, e.Current = versionOf(p), ui.VisibleLines(p.Document)
		return refuse(c, conflict("Someone else has changed this policy, so your text was not saved. "+
			"Compare it with the current version, and save again to replace that."), e.render)
	}
	return e.save(c, "Saved policy "+e.Name+".")
}

func (e editorPage) save(c *ui.Call, notice string) error {
	if err := c.Admin().PutPolicy(c.R.Context(), e.Name, []byte(e.Document)); err != nil {
		return refuse(c, err, e.render)
	}
	return c.Redirect(ui.URL("policy", "name", e.Name), notice)
}

func deletePolicy(c *ui.Call) error {
	name := c.Query("name")
	if err := c.Admin().DeletePolicy(c.R.Context(), name); err != nil {
		return refuse(c, err, showPolicy)
	}
	return c.Redirect(ui.URL("policies"), "Deleted policy "+name+".")
}
