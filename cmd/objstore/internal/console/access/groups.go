package access

import (
	"slices"

	"objstore/admin"
	"objstore/cmd/objstore/internal/console/ui"
)

type groupsPage struct {
	frame
	Pager pager
	Rows  []groupRow
}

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
	page := groupsPage{frame: f, Pager: p}
	for _, g := range groups {
		page.Rows = append(page.Rows, groupRow{g.Name, shorten("user", g.Members), shorten("policy", g.Policies), shorten("", grantTexts(g.Grants))})
	}
	return c.Render("groups.html", "Groups", page)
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

type groupPage struct {
	frame
	Name, Viewer string
	Members      []string // on this page
	Pager        pager
	Suggestions  []string // users who are not members
	Rights       rightsCard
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
	page := groupPage{frame: f, Name: g.Name, Viewer: c.Viewer.User}
	page.Members, page.Pager = paginate("group", c.R.URL.Query(), g.Members, func(name string) []string { return []string{name} })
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
