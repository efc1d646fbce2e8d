package buckets

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"

	"objstore/bucket/lifecycle"
	"objstore/console/internal/ui"
)

const (
	transitionSizeHeader = "X-Amz-Transition-Default-Minimum-Object-Size"
	// rulesCost is the memory per byte of XML for the tree of elements, the rules and their new XML.
	rulesCost = 8
)

func lifecycleURL(bucket string) string { return ui.URL("bucket/lifecycle", "bucket", bucket) }

func canEditRules(c *ui.Call, bucket string) bool {
	return c.Viewer.Can("s3:PutLifecycleConfiguration", bucket, "")
}

// getRules uses the server's own parser, which refuses what it does not know. Writing the result
// back therefore loses nothing.
func getRules(c *ui.Call, bucket string) (*lifecycle.Config, error) {
	var document []byte
	header, err := c.S3(subresource(http.MethodGet, bucket, "lifecycle"), &document)
	if errorCode(err) == "NoSuchLifecycleConfiguration" {
		return &lifecycle.Config{}, nil
	} else if err != nil {
		return nil, err
	}
	if err := c.Memory.Grow(rulesCost * int64(len(document))); err != nil {
		return nil, err
	}
	var root lifecycle.Element
	if err := xml.Unmarshal(document, &root); err != nil {
		return nil, fmt.Errorf("read the lifecycle rules: %w", err)
	}
	config, err := lifecycle.FromXML(&root)
	if err != nil {
		return nil, fmt.Errorf("read the lifecycle rules: %w", err)
	}
	config.MinTransitionSize = header.Get(transitionSizeHeader)
	return config, nil
}

func putRules(c *ui.Call, bucket string, config *lifecycle.Config) error {
	request := subresource(http.MethodDelete, bucket, "lifecycle")
	if len(config.Rules) > 0 {
		request = putSetting(bucket, "lifecycle", config.XML())
		request.Header.Set(transitionSizeHeader, config.TransitionHeader())
	}
	_, err := c.S3(request, nil)
	return notSaved(err)
}

func findRule(config *lifecycle.Config, id string) int {
	return slices.IndexFunc(config.Rules, func(r lifecycle.Rule) bool { return r.ID == id })
}

// lifecycleView is the data of lifecycle.html.
type lifecycleView struct {
	Tabs    tabs
	Bucket  string
	Rules   []*ruleText
	Pager   ui.Pager
	CanEdit bool
}

func showLifecycle(c *ui.Call, bucket string) error {
	config, err := getRules(c, bucket)
	if err != nil {
		return err
	}
	return renderRules(c, bucket, config.Rules)
}

func renderRules(c *ui.Call, bucket string, rules []lifecycle.Rule) error {
	v, state := &lifecycleView{Bucket: bucket, CanEdit: canEditRules(c, bucket)}, knownVersioning(c, bucket)
	rules, v.Pager = ui.Paginate(rules, pageSize, c.Query("page"), func(number string) string {
		return lifecycleURL(bucket) + "&page=" + number
	})
	for i := range rules {
		v.Rules = append(v.Rules, describeRule(&rules[i], state))
	}
	v.Tabs = newTabs(c, bucket, "lifecycle")
	return c.Render("lifecycle.html", "Lifecycle rules of "+bucket, v)
}

func deleteRule(c *ui.Call, bucket string) error {
	config, err := getRules(c, bucket)
	if err != nil {
		return err
	}
	stored := config.Rules
	if at := findRule(config, c.Query("id")); at < 0 || ruleVersion(&stored[at]) != c.Field("version") {
		c.Problem = conflict("Someone else has changed or deleted this rule, so nothing was changed. These are the rules now.")
	} else {
		config.Rules = slices.Concat(stored[:at], stored[at+1:])
		c.Problem = putRules(c, bucket, config)
	}
	if c.Problem != nil {
		return renderRules(c, bucket, stored)
	}
	return c.Redirect(lifecycleURL(bucket), "Deleted the rule "+c.Query("id")+".")
}
