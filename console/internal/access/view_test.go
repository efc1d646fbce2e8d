package access

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/iam/iamtest"
)

func TestKeyRows(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	all := admin.Identities{Users: []admin.User{{Name: "ann"}, {Name: "off", Disabled: true}}, Keys: []admin.Key{
		{AccessKey: "A", User: "ann", Expires: now.Add(time.Second)},
		{AccessKey: "B", User: "ann", Expires: now, Disabled: true},
		{AccessKey: "C", User: "off"},
		{AccessKey: "R1", User: "root"},
		{AccessKey: "R2", User: "root", Disabled: true},
	}}
	for _, c := range []struct {
		viewer ui.Viewer
		want   []string
	}{
		{ui.Viewer{User: "root", AccessKey: "R1"}, []string{"Active", "Expired", "User disabled", "Active, warns, Root's only active key", "Disabled"}},
		{ui.Viewer{User: "ann", AccessKey: "A"},
			[]string{"Active, warns", "Expired", "User disabled", "Active, Only root can change it", "Disabled, Only root can change it"}},
	} {
		var got []string
		for _, row := range keyRows(all, all.Keys, &c.viewer, now) {
			text := row.Status
			if strings.Contains(row.Warning, "You are signed in") {
				text += ", warns"
			}
			got = append(got, strings.TrimSuffix(text+", "+row.Fixed, ", "))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s sees %q, want %q", c.viewer.User, got, c.want)
		}
	}
}

func TestRightsNameTheirSource(t *testing.T) {
	all := admin.Identities{
		Policies: []admin.Policy{{Name: "admin"}, {Name: "future", BuiltIn: true}}, // a stored policy may have a built-in one's name
		Groups:   []admin.UserGroup{{Name: "other", Policies: []string{"admin"}}, {Name: "team", Policies: []string{"future"}, Grants: []admin.Grant{{Bucket: "b", Write: true}}}},
	}
	got := userRights(all, admin.User{Groups: []string{"team"}, Policies: []string{"admin", "newer"}, Grants: []admin.Grant{{Bucket: "b"}}})
	want := []right{
		{Policy: "admin", Allows: "Custom policy"},
		{Policy: "newer", Allows: "Unknown: this node does not know the policy"},
		{Bucket: "b", Allows: "List and read objects"},
		{Policy: "future", Allows: "Built-in policy", Group: "team"},
		{Bucket: "b", Allows: "List, read, write and delete objects", Group: "team"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestEveryBuiltInPolicyHasASummary(t *testing.T) {
	for _, p := range newFixture(t, iamtest.Options{}).directory().Policies {
		if summary(p) == summary(admin.Policy{BuiltIn: true}) {
			t.Errorf("%s has none", p.Name)
		}
	}
}

func TestADocumentShowsHiddenCharactersButKeepsItsLayout(t *testing.T) {
	if got, want := ui.VisibleLines("{\r\n\t\"a\u202eb\"\n}\n"), "{\n    \"a\\u202eb\"\n}"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzFormsAndQueries(f *testing.F) {
	for _, seed := range []string{"page=-1", "page=99999999999999999999", "filter=1+0&page=2", "networks=,", "networks=ANY&shown-networks=x", "bucket=s3://b/&access=x", "disabled="} {
		f.Add(seed)
	}
	items := make([]int, 2*pageSize+1)
	for i := range items {
		items[i] = i
	}
	f.Fuzz(func(t *testing.T, text string) {
		form, _ := url.ParseQuery(text)
		page, p := paginate("users", form, items, func(i int) []string { return []string{fmt.Sprint(i)} })
		if len(page) > pageSize || (len(page) == 0) != (p.Total == 0) || (p.Next != "" && len(page) < pageSize) ||
			(p.Filter == "" && (p.Next == "") != (page[len(page)-1] == len(items)-1)) {
			t.Errorf("%d items with %+v", len(page), p)
		}
		change, err := readChange(form)
		if err == nil && ((change.RDMANetworks != nil && !form.Has("networks")) || (change.Disabled != nil && !form.Has("disabled")) ||
			(len(change.Grant) > 0 && change.Grant[0].Write && form.Get("access") != "read-write")) {
			t.Errorf("the form does not ask for %+v", change)
		}
	})
}
