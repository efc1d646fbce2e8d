package access

import (
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/iam"
	"objstore/iam/iamapi"
	"objstore/internal/base/parse"
)

type userRow struct {
	Name                      string
	Disabled                  bool
	Groups, Policies, Buckets nameList
	Keys                      int
}

func userText(u admin.User) []string {
	text := slices.Concat([]string{u.Name}, u.Groups, u.Policies)
	for _, g := range u.Grants {
		text = append(text, g.Bucket)
	}
	if u.Disabled {
		text = append(text, "disabled")
	}
	return text
}

func userRows(users []admin.User, keys []admin.Key) []userRow {
	counts := map[string]int{}
	for _, key := range keys {
		counts[key.User]++
	}
	rows := make([]userRow, len(users))
	for i, u := range users {
		rows[i] = userRow{u.Name, u.Disabled, shorten("group", u.Groups), shorten("policy", u.Policies), shorten("", grantTexts(u.Grants)), counts[u.Name]}
	}
	return rows
}

func showUsers(c *ui.Call) error {
	all, f, err := load(c, "users")
	if err != nil {
		return err
	}
	users, p := paginate("users", c.R.URL.Query(), all.Users, userText)
	return c.Render("users.html", "Users", listPage{f, p, userRows(users, all.Keys)})
}

func showNewUser(c *ui.Call) error {
	all, f, err := load(c, "users")
	if err != nil {
		return err
	}
	return c.Render("user-new.html", "Create a user", newChoices(f, all.Policies, all.Groups))
}

func createUser(c *ui.Call) error {
	var req admin.UserRequest
	var err error
	if req.AccessChange, err = readChange(c.R.PostForm); err != nil {
		return refuse(c, err, showNewUser)
	}
	if req.Key.Expires, err = readExpiry(c.Field("expires"), time.Now()); err != nil {
		return refuse(c, err, showNewUser)
	}
	if req.AcceptBuckets, err = parse.List(parse.Name)(c.Field("accept-bucket")); err != nil {
		return refuse(c, err, showNewUser)
	}
	created, err := c.Admin().CreateUser(c.R.Context(), c.Field("name"), req)
	if err != nil {
		return refuse(c, err, showNewUser)
	}
	note := missingBuckets(c, req.AccessChange)
	if u := created.User; len(u.Policies)+len(u.Grants)+len(u.Groups) == 0 {
		note = u.Name + " has no rights yet. Give some on the user's page."
	}
	return showSecret(c, "users", "Created user "+created.User.Name, created.Key, strings.TrimSpace(note))
}

type userPage struct {
	frame
	User     admin.User
	IsViewer bool
	Networks string
	Groups   membershipTable
	Joinable []admin.UserGroup
	Rights   rightsCard
	Keys     keyTable
	Roles    nameList
}

func rolesOf(all admin.Identities, user string) (names []string) {
	for _, role := range all.Roles {
		if role.User == user {
			names = append(names, role.Name)
		}
	}
	return names
}

func showUser(c *ui.Call) error {
	if iamapi.IsRootName(c.Query("name")) && c.Problem == nil {
		return c.Redirect(ui.URL("keys", "filter", iam.RootName), "") // root has only keys
	}
	all, f, err := load(c, "users")
	if err != nil {
		return err
	}
	u, err := findUser(all, c.Query("name"))
	if err != nil {
		return err
	}
	rules, _ := c.Admin().UserRules(c.R.Context(), u.Name) // a failure shows as unknown
	u.Rules = &rules
	page := userPage{frame: f, User: u, IsViewer: u.Name == c.Viewer.User, Networks: networksText(u.RDMANetworks)}
	page.Joinable = slices.DeleteFunc(slices.Clone(all.Groups), func(g admin.UserGroup) bool { return slices.Contains(u.Groups, g.Name) })
	page.Rights = rightsCard{frame: f, Holder: u.Name, Action: ui.URL("user", "name", u.Name), Editable: f.Can("admin:UpdateUser"), ShowSource: true,
		Rights: userRights(all, u), Attachable: attachable(all, u.Policies)}
	if page.IsViewer {
		page.Rights.Warning = " You are signed in as this user, and may lose access to this page."
	}
	page.Groups = membershipTable{frame: f, Kind: "group", Action: page.Rights.Action, Field: "leave", Verb: "Leave"}
	for _, group := range u.Groups {
		page.Groups.Rows = append(page.Groups.Rows, membership{group, removalQuestion(u.Name, group) + page.Rights.Warning})
	}
	keys := slices.DeleteFunc(slices.Clone(all.Keys), func(k admin.Key) bool { return k.User != u.Name })
	page.Keys = keyTable{frame: f, User: u.Name, Rows: keyRows(all, keys, c.Viewer, time.Now())}
	page.Roles = shorten("", rolesOf(all, u.Name))
	return c.Render("user.html", "User "+u.Name, page)
}

func updateUser(c *ui.Call) error {
	change, err := readChange(c.R.PostForm)
	if err == nil && change.RDMANetworks != nil {
		err = checkNetworksUnchanged(c)
	}
	if err != nil {
		return refuse(c, err, showUser)
	}
	u, err := c.Admin().UpdateUser(c.R.Context(), c.Query("name"), change)
	if err != nil {
		return refuse(c, err, showUser)
	}
	return c.Redirect(ui.URL("user", "name", u.Name), describe(u.Name, change)+missingBuckets(c, change))
}

// checkNetworksUnchanged protects another administrator's change, because the API replaces the whole list.
func checkNetworksUnchanged(c *ui.Call) error {
	all, err := c.Admin().Identities(c.R.Context())
	if err != nil {
		return err
	}
	u, err := findUser(all, c.Query("name"))
	if err == nil && networksText(u.RDMANetworks) != c.Field("shown-networks") {
		err = conflict("Someone else has changed the RDMA networks, so yours were not saved. Check the current ones below, and save again to replace them.")
	}
	return err
}

func deleteUser(c *ui.Call) error {
	name := c.Query("name")
	rules, err := c.Admin().RemoveUser(c.R.Context(), name)
	if err != nil {
		return refuse(c, err, showUser)
	}
	return c.Redirect(ui.URL("users"), "Deleted user "+name+", its access keys and its roles."+stoppedRules(rules))
}

// stoppedRules returns the sentences about a deleted user's rules, short enough for a notice.
func stoppedRules(named admin.UserRules) string {
	const maxNamed = 6
	named.List = named.List[:min(len(named.List), maxNamed)]
	var names []string
	for _, r := range named.List {
		names = append(names, r.String())
	}
	var text string
	if len(names) > 0 {
		text = " " + named.Heading(true) + " " + strings.Join(names, "; ") + "."
	}
	text = strings.TrimRight(text+" "+named.Caveat(), " ")
	if named.TakeOver != "" {
		text += " " + named.TakeOver + " " + strings.Join(named.Commands, "; ")
	}
	return text
}
