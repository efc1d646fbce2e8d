package access

import (
	"slices"

	"objstore/admin"
	"objstore/console/internal/ui"
)

type groupRow struct {
	Name                       string
	Members, Policies, Buckets nameList
}

func groupText(g admin.UserGroup) []string {
	text := slices.Concat([]string{g.Name}, g.Members, g.Policies)
	for _, grant := range g.Grants {
		text = append(text, grant.Bucket)
	}
	return text
}

func showGroups(c *ui.Call) error {
	all, f, err := load(c, "groups")
	if err != nil {
		return err
	}
	groups, p := paginate("groups", c.R.URL.Query(), all.Groups, groupText)
	var rows []groupRow
	for _, g := range groups {
		rows = append(rows, groupRow{g.Name, shorten("user", g.Members), shorten("policy", g.Policies), shorten("", grantTexts(g.Grants))})
	}
	return c.Render("groups.html", "Groups", listPage{f, p, rows})
}

func showNewGroup(c *ui.Call) error {
	all, f, err := load(c, "groups")
	if err != nil {
		return err
	}
	return c.Render("group-new.html", "Create a group", newChoices(f, all.Policies, nil))
}

func createGroup(c *ui.Call) error {
	change, err := readChange(c.R.PostForm)
	if err != nil {
		return refuse(c, err, showNewGroup)
	}
	g, err := c.Admin().CreateGroup(c.R.Context(), c.Field("name"), change)
	if err != nil {
		return refuse(c, err, showNewGroup)
	}
	return c.Redirect(ui.URL("group", "name", g.Name), "Created group "+g.Name+"."+missingBuckets(c, change))
}

// membershipTable is the data of the template "access-memberships": a group's users, or a user's groups.
type membershipTable struct {
	frame
	Kind                string // of the rows: "user" or "group"
	Action, Field, Verb string // of the button that ends a membership
	Rows                []membership
}

type membership struct{ Name, Question string }

func removalQuestion(user, group string) string {
	return "Remove " + user + " from group " + group + "?"
}

type groupPage struct {
	frame
	Name        string
	Members     membershipTable // on this page
	Pager       pager
	Suggestions []string // users who are not members
	Rights      rightsCard
}

func showGroup(c *ui.Call) error {
	all, f, err := load(c, "groups")
	if err != nil {
		return err
	}
	g, err := findGroup(all, c.Query("name"))
	if err != nil {
		return err
	}
	members, p := paginate("group", c.R.URL.Query(), g.Members, func(name string) []string { return []string{name} })
	page := groupPage{frame: f, Name: g.Name, Pager: p}
	for _, u := range all.Users {
		if len(page.Suggestions) < maxSuggestions && !slices.Contains(u.Groups, g.Name) {
			page.Suggestions = append(page.Suggestions, u.Name)
		}
	}
	page.Rights = rightsCard{frame: f, Holder: "group " + g.Name, Action: ui.URL("group", "name", g.Name), Editable: f.Can("admin:UpdateGroup"),
		Rights: rightsOf(all, g.Policies, g.Grants, ""), Attachable: attachable(all, g.Policies)}
	if slices.Contains(g.Members, c.Viewer.User) {
		page.Rights.Warning = " You are a member, and may lose access to this page."
	}
	page.Members = membershipTable{frame: f, Kind: "user", Action: ui.URL("group-members", "name", g.Name), Field: "remove", Verb: "Remove"}
	for _, user := range members {
		row := membership{user, removalQuestion(user, g.Name)}
		if user == c.Viewer.User {
			row.Question += page.Rights.Warning
		}
		page.Members.Rows = append(page.Members.Rows, row)
	}
	return c.Render("group.html", "Group "+g.Name, page)
}

func updateGroup(c *ui.Call) error {
	change, err := readChange(c.R.PostForm)
	if err != nil {
		return refuse(c, err, showGroup)
	}
	g, err := c.Admin().UpdateGroup(c.R.Context(), c.Query("name"), change)
	if err != nil {
		return refuse(c, err, showGroup)
	}
	return c.Redirect(ui.URL("group", "name", g.Name), describe("group "+g.Name, change)+missingBuckets(c, change))
}

// updateMember adds or removes a member. Membership is a property of the user.
func updateMember(c *ui.Call) error {
	group := c.Query("name")
	user, change := c.Field("add"), admin.AccessChange{Join: []string{group}}
	if c.R.PostForm.Has("remove") {
		user, change = c.Field("remove"), admin.AccessChange{Leave: []string{group}}
	}
	u, err := c.Admin().UpdateUser(c.R.Context(), user, change)
	if err != nil {
		return refuse(c, err, showGroup)
	}
	return c.Redirect(ui.URL("group", "name", group), describe(u.Name, change))
}

func deleteGroup(c *ui.Call) error {
	name := c.Query("name")
	if err := c.Admin().DeleteGroup(c.R.Context(), name); err != nil {
		return refuse(c, err, showGroup)
	}
	return c.Redirect(ui.URL("groups"), "Deleted group "+name+".")
}
