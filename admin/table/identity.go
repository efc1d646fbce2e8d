package table

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
)

// UserDetail prints the user for people.
func UserDetail(w io.Writer, u *admin.UserDetail) error {
	if err := writeAccess(w, u); err != nil {
		return err
	}
	return UserRules(w, u.Rules, u.Disabled)
}

func writeAccess(w io.Writer, u *admin.UserDetail) error {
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
	return KeyList(w, u.Keys)
}

// UserGroup prints the group for people.
func UserGroup(w io.Writer, g *admin.UserGroup) error {
	return writeColumns(w, fmt.Sprintf("group\t%s\nmembers\t%s\npolicies\t%s\nbuckets\t%s\n",
		g.Name, listText(g.Members), listText(g.Policies), grantsText(g.Grants))+kmsKeysRow(g.KMSKeys))
}

func kmsKeysRow(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return "kms keys\t" + listText(names) + "\n"
}

// UserList prints the list for people.
func UserList(w io.Writer, l []admin.User) error {
	return writeRows(w, "USER\tSTATUS\tGROUPS\tPOLICIES\tBUCKETS", l, func(u admin.User) []string {
		return []string{u.Name, enabledText(u.Disabled), listText(u.Groups), listText(u.Policies), grantsText(u.Grants)}
	})
}

// UserGroupList prints the list for people.
func UserGroupList(w io.Writer, l []admin.UserGroup) error {
	return writeRows(w, "GROUP\tMEMBERS\tPOLICIES\tBUCKETS", l, func(g admin.UserGroup) []string {
		return []string{g.Name, listText(g.Members), listText(g.Policies), grantsText(g.Grants)}
	})
}

// KeyList prints the list for people.
func KeyList(w io.Writer, l []admin.Key) error {
	return writeRows(w, "ACCESS KEY\tUSER\tSTATUS\tCREATED\tEXPIRES", l, func(k admin.Key) []string {
		status := enabledText(k.Disabled)
		if !k.Expires.IsZero() && !time.Now().Before(k.Expires) {
			status = "expired"
		}
		return []string{terminal.Quote(k.AccessKey), k.User, status, timeText(k.Created, "-"), timeText(k.Expires, "never")}
	})
}

// PolicyList prints the list for people.
func PolicyList(w io.Writer, l []admin.PolicyUse) error {
	return writeRows(w, "POLICY\tTYPE\tUSERS\tGROUPS", l, func(p admin.PolicyUse) []string {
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

func grantsText(grants []admin.Grant) string {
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

// ownershipRows returns rows for writeColumns. A cluster without limits gets none.
func ownershipRows(o admin.Ownership) string {
	if o.MaxBuckets == 0 {
		return ""
	}
	return fmt.Sprintf("own buckets\t%d of %d\npolicy bytes\t%s of %s\nbucket quota\t%s\n",
		o.Buckets, o.MaxBuckets, measured(o.PolicyBytes), measured(o.MaxPolicyBytes), quotaText(o.BucketQuota))
}

// UserRules prints a user's rules for people, or nothing if it is known to have none. stopped
// says that the user is disabled or removed.
func UserRules(w io.Writer, rules *admin.UserRules, stopped bool) error {
	if rules == nil {
		return nil
	}
	var lines []string
	if len(rules.List) > 0 {
		lines = append(lines, "", rules.Heading(stopped))
		for _, r := range rules.List {
			lines = append(lines, "  "+terminal.Line(r.String()))
		}
	}
	if stopped && rules.TakeOver != "" {
		lines = append(lines, rules.TakeOver)
		for _, command := range rules.Commands {
			lines = append(lines, "  "+command)
		}
	}
	if caveat := rules.Caveat(); caveat != "" {
		lines = append(lines, "", caveat)
	}
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}
