package s3

import (
	"cmp"
	"encoding/xml"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"objstore/cluster"
	"objstore/metadata"
	"objstore/s3/apierr"
)

// replicationXML is an element of a ReplicationConfiguration, with everything in it. The document is
// stored in the shape in which it came, because Terraform compares it with what it sent.
type replicationXML struct {
	XMLName  xml.Name
	Text     string           `xml:",chardata"`
	Children []replicationXML `xml:",any"`
}

const maxReplicationRuleID = 255 // characters, as in S3

// replicationChildren lists what each element may contain. All others contain text.
var replicationChildren = map[string][]string{
	"ReplicationConfiguration": {"Role", "Rule"},
	"Rule": {"ID", "Priority", "Status", "Prefix", "Filter", "Destination", "DeleteMarkerReplication",
		"DeleteReplication", "ExistingObjectReplication", "SourceSelectionCriteria"},
	"Filter":                    {"Prefix", "And"},
	"And":                       {"Prefix"},
	"Destination":               {"Bucket", "StorageClass", "Metrics", "ReplicationTime"},
	"Metrics":                   {"Status", "EventThreshold"},
	"EventThreshold":            {"Minutes"},
	"ReplicationTime":           {"Status", "Time"},
	"Time":                      {"Minutes"},
	"SourceSelectionCriteria":   {"SseKmsEncryptedObjects", "ReplicaModifications"},
	"SseKmsEncryptedObjects":    {"Status"},
	"ReplicaModifications":      {"Status"},
	"DeleteMarkerReplication":   {"Status"},
	"DeleteReplication":         {"Status"},
	"ExistingObjectReplication": {"Status"},
}

// fixedReplicationOptions has the options that can only ask for what objstore does anyway.
var fixedReplicationOptions = map[string]struct{ element, value, because string }{
	"DeleteReplication":         {"Status", "Disabled", "permanent deletions are never replicated"},
	"ExistingObjectReplication": {"Status", "Enabled", "existing objects are always replicated"},
	"SseKmsEncryptedObjects":    {"Status", "Enabled", "objects with SSE-KMS are always replicated"},
	"ReplicaModifications":      {"Status", "Enabled", "changes to replicas are always replicated"},
	"ReplicationTime":           {"Status", "Disabled", "no replication time is guaranteed"},
	"Destination":               {"StorageClass", "STANDARD", "replicas get the default storage class"},
}

// find returns the first descendant at a path, or nil.
func (e *replicationXML) find(path ...string) *replicationXML {
	for _, name := range path {
		i := slices.IndexFunc(e.Children, func(c replicationXML) bool { return c.XMLName.Local == name })
		if i < 0 {
			return nil
		}
		e = &e.Children[i]
	}
	return e
}

func (e *replicationXML) text(path ...string) string {
	if found := e.find(path...); found != nil {
		return found.Text
	}
	return ""
}

// hasText reports whether the element asks for anything. minio-go sends unset options as empty elements.
func (e replicationXML) hasText() bool {
	return strings.TrimSpace(e.Text) != "" || slices.ContainsFunc(e.Children, replicationXML.hasText)
}

// normalize refuses what the tables above do not allow, and removes insignificant text.
func (e *replicationXML) normalize() error {
	name := e.XMLName.Local
	known := replicationChildren[name]
	if name != "Prefix" && name != "ID" {
		e.Text = strings.TrimSpace(e.Text)
	}
	if known != nil && e.Text != "" { // <Filter>logs/</Filter> must not select the whole bucket
		return apierr.Errorf(apierr.MalformedXML, "%s must contain elements, not text.", name)
	}
	e.Children = slices.DeleteFunc(e.Children, func(c replicationXML) bool {
		return !slices.Contains(known, c.XMLName.Local) && !c.hasText()
	})
	for i := range e.Children {
		child := &e.Children[i]
		switch tag := child.XMLName.Local; {
		case !slices.Contains(known, tag):
			return apierr.Errorf(apierr.NotImplemented, "%s in %s is not implemented. Remove it.", printable(tag), name)
		case tag != "Rule" && e.find(tag) != child:
			return apierr.Errorf(apierr.MalformedXML, "%s has more than one %s.", name, tag)
		}
		if err := child.normalize(); err != nil {
			return err
		}
	}
	return e.checkValues()
}

func (e *replicationXML) checkValues() error {
	name := e.XMLName.Local
	if status := e.text("Status"); status != "Enabled" && status != "Disabled" && (status != "" || name == "Rule") {
		return apierr.Errorf(apierr.MalformedXML, "Status in %s must be Enabled or Disabled.", name)
	}
	if name == "Priority" || name == "Minutes" {
		if _, err := strconv.ParseUint(e.Text, 10, 31); err != nil {
			return apierr.Errorf(apierr.MalformedXML, "%s must be an integer from 0 to 2147483647.", name)
		}
	}
	option, fixed := fixedReplicationOptions[name]
	if value := e.text(option.element); fixed && value != "" && value != option.value {
		return apierr.Errorf(apierr.NotImplemented, "%s %s in %s is not implemented: %s. Remove it, or use %s.",
			option.element, printable(value), name, option.because, option.value)
	}
	return nil
}

// replicationRule is one Rule element.
type replicationRule struct {
	metadata.ReplicationFilter
	id, bucket string
	priority   int
	enabled    bool
}

// rule reads a normalized Rule.
func (e *replicationXML) rule() (replicationRule, error) {
	r := replicationRule{id: e.text("ID"), bucket: e.text("Destination", "Bucket"), enabled: e.text("Status") == "Enabled"}
	r.priority, _ = strconv.Atoi(e.text("Priority")) // 0 if absent
	for _, prefix := range [...]string{e.text("Prefix"), e.text("Filter", "Prefix"), e.text("Filter", "And", "Prefix")} {
		if r.Prefix = cmp.Or(r.Prefix, prefix); prefix != "" && prefix != r.Prefix {
			return r, apierr.Errorf(apierr.MalformedXML, "A Rule can have only one Prefix. Use one rule for each.")
		}
	}
	// S3's first schema, which has no Filter, replicates delete markers.
	markers := e.text("DeleteMarkerReplication", "Status")
	r.DeleteMarkers = markers == "Enabled" || (markers == "" && e.find("Filter") == nil)
	if f := strings.Split(r.bucket, ":"); len(f) == 6 && f[0] == "arn" && f[2] == "s3" {
		r.bucket = f[5]
	}
	switch {
	case cluster.ValidateBucketName(r.bucket) != nil:
		return r, apierr.Errorf(apierr.InvalidArgument,
			"Bucket in Destination must be arn:aws:s3:::NAME, with the name of a bucket at the target, not %q.", printable(r.bucket))
	case len(r.Prefix) > metadata.MaxKeyLen:
		return r, apierr.Errorf(apierr.InvalidArgument, "A Prefix can have at most %d bytes.", metadata.MaxKeyLen)
	case utf8.RuneCountInString(r.id) > maxReplicationRuleID:
		return r, apierr.Errorf(apierr.InvalidArgument, "A rule's ID can have at most %d characters.", maxReplicationRuleID)
	}
	return r, nil
}

func (r *replicationRule) checkAgainst(other *replicationRule) error {
	overlap := r.enabled && other.enabled && (strings.HasPrefix(r.Prefix, other.Prefix) || strings.HasPrefix(other.Prefix, r.Prefix))
	switch {
	case r.id != "" && r.id == other.id:
		return apierr.Errorf(apierr.InvalidArgument, "Two rules have the ID %q. Each needs its own.", printable(r.id))
	case r.bucket != other.bucket:
		return apierr.Errorf(apierr.NotImplemented,
			"More than one Destination is not implemented. Use either %s or %s in all rules.", other.bucket, r.bucket)
	case overlap && r.priority == other.priority && r.DeleteMarkers != other.DeleteMarkers:
		return apierr.Errorf(apierr.InvalidRequest, "The rules for the prefixes %q and %q overlap, and disagree on "+
			"delete markers. Give one of them a higher Priority.", printable(other.Prefix), printable(r.Prefix))
	}
	return nil
}

// configuration checks and normalizes the document. The result has the Bucket and the Filters, and in
// Target the reference that Role gives.
func (e *replicationXML) configuration() (*metadata.ReplicationRule, error) {
	if name := e.XMLName.Local; name != "ReplicationConfiguration" {
		return nil, apierr.Errorf(apierr.MalformedXML, "The root element must be ReplicationConfiguration, not %s.", printable(name))
	}
	if err := e.normalize(); err != nil {
		return nil, err
	}
	role := e.text("Role")
	if role == "" {
		return nil, apierr.Errorf(apierr.InvalidArgument, "Role must be the ARN of a target, which `objstore admin target add` prints.")
	}
	// Terraform accepts only ARNs of AWS, so arn:aws:iam::ACCOUNT:role/dr names the target dr too.
	if _, name, ok := strings.Cut(role, ":role/"); ok {
		role = name
	}
	var rules []replicationRule
	for i := range e.Children {
		if e.Children[i].XMLName.Local != "Rule" {
			continue
		}
		r, err := e.Children[i].rule()
		for j := 0; j < len(rules) && err == nil; j++ {
			err = r.checkAgainst(&rules[j])
		}
		if err != nil {
			return nil, err
		}
		rules = append(rules, r)
	}
	if len(rules) == 0 {
		return nil, apierr.Errorf(apierr.MalformedXML, "The configuration needs a Rule. To remove all rules, use DeleteBucketReplication.")
	}
	slices.SortStableFunc(rules, func(a, b replicationRule) int { return cmp.Compare(b.priority, a.priority) })
	config, size := &metadata.ReplicationRule{Target: role, Bucket: rules[0].bucket}, 0
	for _, r := range rules {
		size += len(r.Prefix)
		if r.enabled {
			config.Filters = append(config.Filters, r.ReplicationFilter)
		}
	}
	if size > metadata.MaxReplicationPrefixes {
		return nil, apierr.Errorf(apierr.InvalidArgument, "The prefixes have %d bytes together; the limit is %d.", size, metadata.MaxReplicationPrefixes)
	}
	return config, nil
}

// document returns a normalized configuration as GetBucketReplication sends it.
func (e *replicationXML) document() []byte {
	var x xmlBuf
	x.raw(xmlHeader + "<ReplicationConfiguration" + xmlNS + ">")
	x.replicationChildren(e)
	x.close("ReplicationConfiguration")
	return x.b
}

func (x *xmlBuf) replicationChildren(e *replicationXML) {
	for i := range e.Children {
		child := &e.Children[i]
		name := child.XMLName.Local
		if len(child.Children) == 0 {
			x.elem(name, child.Text)
		} else {
			x.open(name)
			x.replicationChildren(child)
			x.close(name)
		}
	}
}
