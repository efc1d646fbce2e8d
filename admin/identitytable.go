package admin

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"objstore/internal/base/cli/terminal"
)

// Lists that print as tables.
type (
	// UserList is a list of users.
	UserList []User
	// UserGroupList is a list of groups of users.
	UserGroupList []UserGroup
	// KeyList is a list of access keys.
	KeyList []Key
	// PolicyList is a list of policies with their holders.
	PolicyList []PolicyUse
)

// PolicyUse is a policy, and the users and groups that it is attached to.
type PolicyUse struct {
	Policy
	Users  []string `json:"users,omitempty"`
	Groups []string `json:"groups,omitempty"`
}

// PolicyUses returns each policy with its holders.
func PolicyUses(all Identities) PolicyList {
	list := make(PolicyList, len(all.Policies))
	for i, p := range all.Policies {
		list[i].Policy = p
		for _, u := range all.Users {
			if slices.Contains(u.Policies, p.Name) {
				list[i].Users = append(list[i].Users, u.Name)
			}
		}
		for _, g := range all.Groups {
			if slices.Contains(g.Policies, p.Name) {
				list[i].Groups = append(list[i].Groups, g.Name)
			}
		}
	}
	return list
}

// UserDetail is a user, its access keys and the roles that act as it.
type UserDetail struct {
	User
	Keys  KeyList  `json:"keys,omitempty"`
	Roles []string `json:"roles,omitempty"`
}

// WriteTable prints the user for people.
func (u *UserDetail) WriteTable(w io.Writer) error {
	if err := u.writeAccess(w); err != nil {
		return err
	}
	return WriteUserRules(w, u.Rules, u.Disabled)
}

func (u *UserDetail) writeAccess(w io.Writer) error {
	var networks []string
	for _, n := range u.RDMANetworks {
		networks = append(networks, n.String())
	}
	var roles string
	if len(u.Roles) > 0 {
		roles = "roles\t" + listText(u.Roles) + "\n"
	}
	err := writeColumns(w, fmt.Sprintf("user\t%s\nid\t%s\nstatus\t%s\ncreated\t%s\ngroups\t%s\npolicies\t%s\nbuckets\t%s\nrdma networks\t%s\n",
		u.Name, u.ID, enabledText(u.Disabled), timeText(u.Created, "-"), listText(u.Groups), listText(u.Policies), grantsText(u.Grants),
		cmp.Or(strings.Join(networks, ", "), "any"))+roles+kmsKeysRow(u.KMSKeys)+ownershipRows(u.Owns))
	if err != nil || len(u.Keys) == 0 {
		return err
	}
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return u.Keys.WriteTable(w)
}

// UserGroupDetail is a group of users that prints as a table.
type UserGroupDetail struct{ UserGroup }

// WriteTable prints the group for people.
func (g *UserGroupDetail) WriteTable(w io.Writer) error {
	return writeColumns(w, fmt.Sprintf("group\t%s\nmembers\t%s\npolicies\t%s\nbuckets\t%s\n",
		g.Name, listText(g.Members), listText(g.Policies), grantsText(g.Grants))+kmsKeysRow(g.KMSKeys))
}

func kmsKeysRow(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return "kms keys\t" + listText(names) + "\n"
}

// WriteTable prints the list for people.
func (l UserList) WriteTable(w io.Writer) error {
	return writeRows(w, "USER\tSTATUS\tGROUPS\tPOLICIES\tBUCKETS", l, func(u User) []string {
		return []string{u.Name, enabledText(u.Disabled), listText(u.Groups), listText(u.Policies), grantsText(u.Grants)}
	})
}

// WriteTable prints the list for people.
func (l UserGroupList) WriteTable(w io.Writer) error {
	return writeRows(w, "GROUP\tMEMBERS\tPOLICIES\tBUCKETS", l, func(g UserGroup) []string {
		return []string{g.Name, listText(g.Members), listText(g.Policies), grantsText(g.Grants)}
	})
}

// WriteTable prints the list for people.
func (l KeyList) WriteTable(w io.Writer) error {
	return writeRows(w, "ACCESS KEY\tUSER\tSTATUS\tCREATED\tEXPIRES", l, func(k Key) []string {
		status := enabledText(k.Disabled)
		if !k.Expires.IsZero() && !time.Now().Before(k.Expires) {
			status = "expired"
		}
		return []string{terminal.Quote(k.AccessKey), k.User, status, timeText(k.Created, "-"), timeText(k.Expires, "never")}
	})
}

// WriteTable prints the list for people.
func (l PolicyList) WriteTable(w io.Writer) error {
	return writeRows(w, "POLICY\tTYPE\tUSERS\tGROUPS", l, func(p PolicyUse) []string {
		kind := "custom"
		if p.BuiltIn {
			kind = "built-in"
		}
		return []string{p.Name, kind, listText(p.Users), listText(p.Groups)}
	})
}

func writeRows[T any](w io.Writer, heading string, rows []T, cells func(T) []string) error {
	lines := []string{heading}
	for _, row := range rows {
		lines = append(lines, strings.Join(cells(row), "\t"))
	}
	return writeColumns(w, strings.Join(lines, "\n")+"\n")
}

func listText(names []string) string { return cmp.Or(strings.Join(names, ", "), "-") }

func grantsText(grants []Grant) string {
	var list []string
	for _, g := range grants {
		access := " (read)"
		if g.Write {
			access = " (read-write)"
		}
		list = append(list, terminal.Quote(g.Bucket)+access)
	}
	return listText(list)
}

func enabledText(disabled bool) string {
	if disabled {
		return "disabled"
	}
	return "enabled"
}

func timeText(t time.Time, zero string) string {
	if t.IsZero() {
		return zero
	}
	return t.UTC().Format(time.RFC3339)
}
