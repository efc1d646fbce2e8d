package buckets

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"objstore/bucket/lifecycle"
	"objstore/console/internal/ui"
)

// ruleView is the data of lifecycle-rule.html.
type ruleView struct {
	Tabs    tabs
	Bucket  string
	ID      string // of the stored rule; "" for a new one
	Version string // of the stored rule
	Fields  url.Values
	Stored  *ruleText // set if someone else has changed the rule
	Review  *ruleText // set if the user must confirm what the rule will delete
}

// TagFields returns the names of the fields of each tag.
func (v *ruleView) TagFields() []lifecycle.Tag { return tagFields() }

// HasConditions reports whether the filter has more than a prefix.
func (v *ruleView) HasConditions() bool {
	text := v.Fields.Get("larger") + v.Fields.Get("smaller")
	for _, tag := range tagFields() {
		text += v.Fields.Get(tag.Key) + v.Fields.Get(tag.Value)
	}
	return text != ""
}

func (v *ruleView) render(c *ui.Call) error {
	v.Tabs = newTabs(c, v.Bucket, "lifecycle")
	return c.Render("lifecycle-rule.html", "Lifecycle rule of "+v.Bucket, v)
}

func newRule() lifecycle.Rule {
	return lifecycle.Rule{Enabled: true, Filter: lifecycle.Filter{Form: lifecycle.InFilter}}
}

func showRule(c *ui.Call, bucket string) error {
	if !canEditRules(c, bucket) {
		return c.Redirect(lifecycleURL(bucket), "")
	}
	config, err := getRules(c, bucket)
	if err != nil {
		return err
	}
	v, rule := &ruleView{Bucket: bucket, ID: c.Query("id")}, newRule()
	if v.ID != "" {
		at := findRule(config, v.ID)
		if at < 0 {
			return &ui.Error{Status: http.StatusNotFound, Message: fmt.Sprintf("There is no rule %.64q. It may have been deleted.", v.ID)}
		}
		rule = config.Rules[at]
		v.Version = ruleVersion(&rule)
	}
	v.Fields = ruleFields(&rule)
	return v.render(c)
}

func saveRule(c *ui.Call, bucket string) error {
	v := &ruleView{Bucket: bucket, ID: c.Query("id"), Version: c.Field("version"), Fields: c.R.PostForm}
	if c.Problem = v.save(c); c.Problem != nil || v.Review != nil {
		return v.render(c)
	}
	return c.Redirect(lifecycleURL(bucket), "Saved the rule "+c.Field("rule")+".")
}

// save changes one rule among those that are stored now, so it keeps other people's changes to the
// others. If the rule would delete data and the user has not seen exactly that, it only sets Review.
func (v *ruleView) save(c *ui.Call) error {
	config, err := getRules(c, v.Bucket)
	if err != nil {
		return err
	}
	at := findRule(config, v.ID)
	switch {
	case v.ID == "":
		at, config.Rules = len(config.Rules), append(config.Rules, newRule())
	case at < 0:
		v.ID, v.Version = "", ""
		return conflict("Someone else has deleted or renamed this rule, so yours was not saved. Save again to add it.")
	case ruleVersion(&config.Rules[at]) != v.Version:
		v.Stored = describeRule(&config.Rules[at], knownVersioning(c, v.Bucket))
		v.Version = v.Stored.Version
		return conflict("Someone else has changed this rule, so yours was not saved. " +
			"Compare it with the stored rule, and save again to replace that.")
	}
	rule, err := editRule(config.Rules[at], v.Fields)
	if err != nil {
		return notSaved(err)
	}
	if other := findRule(config, rule.ID); other >= 0 && other != at {
		return conflict("Another rule has this name, and was not replaced. Choose another name.")
	}
	config.Rules[at] = rule
	if _, err := config.Encode(); err != nil { // the server's own check, before the user is asked to confirm
		return notSaved(ui.Invalid("%s", formWords.Replace(strings.TrimPrefix(err.Error(), fmt.Sprintf("Lifecycle rule %d: ", at+1)))))
	}
	if text := describeRule(&rule, knownVersioning(c, v.Bucket)); text.Deletes && c.Field("reviewed") != text.Digest() {
		v.Review = text
		return nil
	}
	return putRules(c, v.Bucket, config)
}
