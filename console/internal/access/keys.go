package access

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/iam"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
)

// keyTable is the data of the template "access-keys".
type keyTable struct {
	frame
	User         string // whose page shows the table; "" in the Keys tab
	Filter, Page string // of the Keys tab, to return to after a change
	Rows         []keyRow
}

type keyRow struct {
	admin.Key
	Status, Tone string
	SignedIn     bool   // the viewer's session uses this key
	Fixed        string // why the viewer cannot change the key, or ""
	Warning      string // added to the confirmation of disabling or deleting it
}

// keyRows describes keys, which are some of all.Keys.
func keyRows(all admin.Identities, keys []admin.Key, viewer *ui.Viewer, now time.Time) []keyRow {
	disabledUsers, rootKeys := map[string]bool{}, 0
	for _, u := range all.Users {
		disabledUsers[u.Name] = u.Disabled
	}
	for _, key := range all.Keys {
		if key.User == iam.RootName && !key.Disabled {
			rootKeys++
		}
	}
	rows := make([]keyRow, len(keys))
	for i, key := range keys {
		row := keyRow{Key: key, Status: "Active", Tone: "good", SignedIn: key.AccessKey == viewer.AccessKey}
		switch {
		case !key.Expires.IsZero() && !now.Before(key.Expires):
			row.Status, row.Tone = "Expired", "unknown"
		case key.Disabled:
			row.Status, row.Tone = "Disabled", "warning"
		case disabledUsers[key.User]:
			row.Status, row.Tone = "User disabled", "warning"
		}
		if row.SignedIn {
			row.Warning = " You are signed in with this key. Your session will end, and you will need another key to sign in again."
		}
		if key.User == iam.RootName {
			row.Warning += " If a node's credentials.json holds this key, commands with --dir will stop working;" +
				" objstore admin key rotate-root replaces it safely."
			if viewer.User != iam.RootName {
				row.Fixed = "Only root can change it"
			} else if rootKeys == 1 && !key.Disabled {
				row.Fixed = "Root's only active key"
			}
		}
		rows[i] = row
	}
	return rows
}

// compareKeys puts root's keys first, and then sorts by user and age.
func compareKeys(a, b keyRow) int {
	owner := func(k keyRow) string {
		if k.User == iam.RootName {
			return ""
		}
		return strings.ToLower(k.User)
	}
	return cmp.Or(cmp.Compare(owner(a), owner(b)), a.Created.Compare(b.Created), cmp.Compare(a.AccessKey, b.AccessKey))
}

func showKeys(c *ui.Call) error {
	all, f, err := load(c, "keys")
	if err != nil {
		return err
	}
	rows := keyRows(all, all.Keys, c.Viewer, time.Now())
	slices.SortFunc(rows, compareKeys)
	rows, p := paginate("keys", c.R.URL.Query(), rows, func(k keyRow) []string { return []string{k.AccessKey, k.User, k.Status} })
	return c.Render("keys.html", "Access keys", listPage{f, p, keyTable{frame: f, Filter: p.Filter, Page: c.Query("page"), Rows: rows}})
}

type newKeyPage struct {
	frame
	User        string
	Suggestions []string
	// AccessKey is chosen with the form. Sending the form again, as a reload does, then cannot create a second key.
	AccessKey string
}

func showNewKey(c *ui.Call) error {
	all, f, err := load(c, "keys")
	if err != nil {
		return err
	}
	page := newKeyPage{frame: f, User: cmp.Or(c.Field("user"), c.Query("user")), AccessKey: iam.NewAccessKey()}
	if c.Viewer.User == iam.RootName {
		page.Suggestions = []string{iam.RootName}
	}
	for _, u := range all.Users[:min(len(all.Users), maxSuggestions)] {
		page.Suggestions = append(page.Suggestions, u.Name)
	}
	return c.Render("key-new.html", "Create an access key", page)
}

// readExpiry reads the optional expiry of a key.
func readExpiry(text string, now time.Time) (time.Time, error) {
	expires, err := parse.Expiry(cmp.Or(parse.Trim(text), "never"), now)
	if err != nil {
		return expires, ui.Invalid("Expiry: %v.", err)
	}
	return expires, nil
}

func createKey(c *ui.Call) error {
	expires, err := readExpiry(c.Field("expires"), time.Now())
	if err != nil {
		return refuse(c, err, showNewKey)
	}
	key, err := c.Admin().CreateKey(c.R.Context(), c.Field("user"), admin.KeyRequest{AccessKey: c.Field("key"), Expires: expires})
	if err != nil {
		if ui.StatusOf(err) == http.StatusConflict {
			err = conflict("This form has already created access key %s, and its secret cannot be shown again. "+
				"If you did not save the secret, delete that key and create another.", c.Field("key"))
		}
		return refuse(c, err, showNewKey)
	}
	return showSecret(c, "keys", "Created an access key for "+key.User, key, "")
}

type secretPage struct {
	frame
	Key                     admin.Key
	Endpoint, Region, Shell string
	Note                    string
}

// showSecret answers the request that created a key. It does not redirect, so the secret is never stored or put in an address.
func showSecret(c *ui.Call, tab, title string, key admin.Key, note string) error {
	endpoint, region := c.Backend.S3URL(c.R), c.Backend.Region
	return c.Render("key-secret.html", title, secretPage{newFrame(c, tab), key, endpoint, region, shellLines(key, endpoint, region), note})
}

func shellLines(key admin.Key, endpoint, region string) string {
	return "export AWS_ACCESS_KEY_ID=" + shellword.Quote(key.AccessKey) + "\nexport AWS_SECRET_ACCESS_KEY=" + shellword.Quote(key.Secret) +
		"\nexport AWS_ENDPOINT_URL=" + shellword.Quote(endpoint) + "\nexport AWS_REGION=" + shellword.Quote(region) + "\n"
}

func switchKey(c *ui.Call) error {
	disabled, verb := true, "Disabled"
	if c.R.PostForm.Has("enable") {
		disabled, verb = false, "Enabled"
	}
	return finishKeyChange(c, verb, c.Admin().SetKeyDisabled(c.R.Context(), c.Field("key"), disabled))
}

func deleteKey(c *ui.Call) error {
	return finishKeyChange(c, "Deleted", c.Admin().DeleteKey(c.R.Context(), c.Field("key")))
}

// finishKeyChange returns to the page that had the form: a user's page or the Keys tab.
func finishKeyChange(c *ui.Call, verb string, err error) error {
	show, target := showKeys, ui.URL("keys", "filter", c.Query("filter"), "page", c.Query("page"))
	if user := c.Query("name"); user != "" {
		show, target = showUser, ui.URL("user", "name", user)
	}
	if err != nil {
		return refuse(c, err, show)
	}
	return c.Redirect(target, verb+" access key "+c.Field("key")+".")
}
