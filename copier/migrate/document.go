package migrate

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"

	"objstore/copier"
)

// fingerprint identifies the meaning of a setting in XML or JSON. It is empty for none.
func fingerprint(doc []byte) string { return fingerprintIn(copier.Written, doc) }

func fingerprintIn(f copier.Form, doc []byte) string {
	var e copier.Element
	var v any
	switch {
	case len(doc) == 0:
		return ""
	case json.Unmarshal(doc, &v) == nil:
		return jsonFingerprint(f, v)
	case xml.Unmarshal(doc, &e) == nil:
		e.Remove("ObjectLockEnabled") // only a default retention counts as a setting
		return f.Fingerprint(e)
	}
	return f.Digest(string(doc))
}

// jsonFingerprint ignores order: the lists of a policy are sets, which MinIO shuffles.
func jsonFingerprint(f copier.Form, v any) string {
	var parts []string
	switch v := v.(type) {
	case map[string]any:
		for name, member := range v {
			parts = append(parts, name+":"+jsonFingerprint(f, member))
		}
	case []any:
		for _, item := range v {
			parts = append(parts, jsonFingerprint(f, item))
		}
	default:
		parts = []string{fmt.Sprint(v)}
	}
	slices.Sort(parts)
	return f.Digest(parts...)
}

// translateLifecycle leaves out the actions and rules that objstore refuses, and says which. The
// result never deletes more than the original. It is nil if no rule is left.
func translateLifecycle(doc []byte) (translated []byte, dropped []string, err error) {
	var config copier.Element
	if err := xml.Unmarshal(doc, &config); err != nil {
		return nil, nil, err
	}
	config.Remove("ExpiryUpdatedAt")
	var rules []copier.Element
	for _, rule := range config.Children {
		names := rule.Remove("Transition", "NoncurrentVersionTransition", "DelMarkerExpiration",
			"AllVersionsExpiration")
		acts := false
		for i := range rule.Children {
			c := &rule.Children[i]
			names = append(names, c.Remove("ExpiredObjectAllVersions")...)
			selects := slices.Contains([]string{"ID", "Status", "Filter", "Prefix"}, c.XMLName.Local)
			acts = acts || (!selects && c.Fingerprint() != "")
		}
		for _, name := range names {
			dropped = append(dropped, fmt.Sprintf("lifecycle rule %q: %s is not supported", rule.Child("ID").Text, name))
		}
		if !acts {
			continue
		}
		if _, err := parseLifecycle(copier.NewElement("LifecycleConfiguration", "", rule).Bytes()); err != nil {
			dropped = append(dropped, fmt.Sprintf("lifecycle rule %q is left out: %s", rule.Child("ID").Text,
				strings.TrimPrefix(err.Error(), "Lifecycle rule 1: ")))
		} else {
			rules = append(rules, rule)
		}
	}
	if rules == nil {
		return nil, dropped, nil
	}
	return copier.NewElement("LifecycleConfiguration", "", rules...).Bytes(), dropped, nil
}

// mayDeny reports whether a policy has anything but Allow statements.
func mayDeny(policy []byte) bool {
	type statement struct{ Effect string }
	var list struct{ Statement []statement }
	if json.Unmarshal(policy, &list) == nil {
		return slices.ContainsFunc(list.Statement, func(s statement) bool { return s.Effect != "Allow" })
	}
	var single struct{ Statement statement }
	return policy != nil && (json.Unmarshal(policy, &single) != nil || single.Statement.Effect != "Allow")
}
