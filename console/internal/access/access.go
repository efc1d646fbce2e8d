package access

import (
	"embed"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/console/internal/ui"
)

//go:embed *.html *.css *.js
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "access", Title: "Access", Path: ui.URL("users"), Action: "admin:ListIdentities", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/users", Handle: showUsers},
		{Pattern: "GET /console/new-user", Handle: showNewUser},
		{Pattern: "POST /console/new-user", Handle: createUser},
		{Pattern: "GET /console/user", Handle: showUser},
		{Pattern: "POST /console/user", Handle: updateUser},
		{Pattern: "POST /console/delete-user", Handle: deleteUser},

		{Pattern: "GET /console/groups", Handle: showGroups},
		{Pattern: "GET /console/new-group", Handle: showNewGroup},
		{Pattern: "POST /console/new-group", Handle: createGroup},
		{Pattern: "GET /console/group", Handle: showGroup},
		{Pattern: "POST /console/group", Handle: updateGroup},
		{Pattern: "POST /console/group-members", Handle: updateMember},
		{Pattern: "POST /console/delete-group", Handle: deleteGroup},

		{Pattern: "GET /console/keys", Handle: showKeys},
		{Pattern: "GET /console/new-key", Handle: showNewKey},
		{Pattern: "POST /console/new-key", Handle: createKey},
		{Pattern: "POST /console/switch-key", Handle: switchKey},
		{Pattern: "POST /console/delete-key", Handle: deleteKey},

		{Pattern: "GET /console/policies", Handle: showPolicies},
		{Pattern: "GET /console/policy", Handle: showPolicy},
		{Pattern: "GET /console/new-policy", Handle: showNewPolicy},
		{Pattern: "POST /console/new-policy", Handle: createPolicy},
		{Pattern: "GET /console/edit-policy", Handle: showPolicyEditor},
		{Pattern: "POST /console/edit-policy", Handle: updatePolicy},
		{Pattern: "POST /console/delete-policy", Handle: deletePolicy},
	}}
}

// frame is the part of a page's data that the shared templates need.
type frame struct {
	Tab       string
	CSRFToken string
	Form      url.Values // of a refused change

	viewer *ui.Viewer
}

// Can reports whether the page offers an admin action.
func (f frame) Can(action string) bool { return f.viewer.Can(action, "", "") }

// Posted reports whether a refused form had a value in a field.
func (f frame) Posted(field, value string) bool { return slices.Contains(f.Form[field], value) }

func newFrame(c *ui.Call, tab string) frame {
	return frame{Tab: tab, CSRFToken: c.Viewer.CSRFToken, Form: c.R.PostForm, viewer: c.Viewer}
}

// load reads the directory for a page.
func load(c *ui.Call, tab string) (admin.Identities, frame, error) {
	f := newFrame(c, tab)
	if c.Outage != nil {
		return admin.Identities{}, f, c.Outage
	}
	all, err := c.Admin().Identities(c.R.Context())
	return all, f, err
}

// refuse shows a page again, with the reason why its form failed.
func refuse(c *ui.Call, err error, show func(*ui.Call) error) error {
	if _, own := err.(*ui.Error); !own && ui.StatusOf(err) < http.StatusInternalServerError { //nolint:errorlint // ours are never wrapped
		err = &ui.Error{Status: ui.StatusOf(err), Message: "The change was refused: " + strings.TrimSuffix(c.Message(err), ".") + "."}
	}
	c.Problem = err
	c.NoteOutage(err)
	if show(c) != nil {
		return err // it says more than the failure to show the page
	}
	return nil
}

func conflict(format string, args ...any) error {
	return &ui.Error{Status: http.StatusConflict, Message: fmt.Sprintf(format, args...)}
}

// find returns the element that has a name, in any letter case.
func find[T any](list []T, kind, name string, nameOf func(T) string) (T, error) {
	for _, v := range list {
		if strings.EqualFold(nameOf(v), strings.TrimSpace(name)) {
			return v, nil
		}
	}
	return *new(T), &ui.Error{Status: http.StatusNotFound, Message: fmt.Sprintf("There is no %s %.64q. It may have been deleted.", kind, name)}
}

func findUser(all admin.Identities, name string) (admin.User, error) {
	return find(all.Users, "user", name, func(u admin.User) string { return u.Name })
}

func findGroup(all admin.Identities, name string) (admin.UserGroup, error) {
	return find(all.Groups, "group", name, func(g admin.UserGroup) string { return g.Name })
}

func findPolicy(all admin.Identities, name string) (admin.Policy, error) {
	return find(all.Policies, "policy", name, func(p admin.Policy) string { return p.Name })
}
