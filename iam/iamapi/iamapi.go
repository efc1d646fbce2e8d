// Package iamapi has the requests and results of identity management. Clients of the admin API need them, so this package
// must not import cluster, which links Raft and the storage engine. Package iam implements the operations.
package iamapi

import (
	"net/netip"
	"strings"
	"time"
)

// RootName is the user name that stands for root in commands and logs.
const RootName = "root"

// IsRootName reports whether a user name means root. Names are compared without regard to case and surrounding space.
func IsRootName(name string) bool { return strings.ToLower(strings.TrimSpace(name)) == RootName }

// SessionKeyPrefix begins the access key of temporary credentials, as in AWS.
const SessionKeyPrefix = "ASIA"

// TokenFor returns the session token that a client should send with an access key. A permanent key gets none, because
// the environment often still has the token of an earlier session.
func TokenFor(accessKey, token string) string {
	if !strings.HasPrefix(accessKey, SessionKeyPrefix) {
		return ""
	}
	return token
}

// User is a person or program with its own access keys.
type User struct {
	Name         string         `json:"name"`
	ID           string         `json:"id"` // canonical ID; never reused
	Created      time.Time      `json:"created"`
	Disabled     bool           `json:"disabled,omitempty"`
	Groups       []string       `json:"groups,omitempty"`
	Policies     []string       `json:"policies,omitempty"`
	Grants       []Grant        `json:"grants,omitempty"`
	RDMANetworks []netip.Prefix `json:"rdma_networks,omitempty"`
	Owns         Ownership      `json:"owns,omitzero"`
	KMSKeys      []string       `json:"kms_keys,omitempty"` // master keys that it may name

	// Rules is nil unless they were looked up, as they are when a user is disabled.
	Rules *Rules `json:"rules,omitempty"`
}

// Ownership is what the buckets that a user has created take.
type Ownership struct {
	Buckets        int64 `json:"buckets"`
	PolicyBytes    int64 `json:"policy_bytes"` // of their policies and CORS rules
	MaxBuckets     int64 `json:"max_buckets,omitempty"`
	MaxPolicyBytes int64 `json:"max_policy_bytes,omitempty"`
	BucketQuota    int64 `json:"bucket_quota_bytes,omitempty"` // each new bucket starts with it; 0 is none
}

// LimitsChange sets the limits of an Ownership that are not nil. Zero restores the default.
type LimitsChange struct {
	MaxBuckets     *int64 `json:"max_buckets,omitempty"`
	MaxPolicyBytes *int64 `json:"max_policy_bytes,omitempty"`
	BucketQuota    *int64 `json:"bucket_quota_bytes,omitempty"`
}

// Grant gives access to the objects of one bucket, without a policy document.
type Grant struct {
	Bucket string `json:"bucket"`
	Write  bool   `json:"write,omitempty"`
}

// Group gives its policies and grants to its members.
type Group struct {
	Name     string   `json:"name"`
	Members  []string `json:"members,omitempty"`
	Policies []string `json:"policies,omitempty"`
	Grants   []Grant  `json:"grants,omitempty"`
	KMSKeys  []string `json:"kms_keys,omitempty"` // master keys that it may name
}

// Key is an access key. Secret is set only by the call that creates it.
type Key struct {
	AccessKey string    `json:"access_key"`
	Secret    string    `json:"secret_key,omitempty"`
	User      string    `json:"user"` // RootName for root's keys
	Created   time.Time `json:"created,omitzero"`
	Expires   time.Time `json:"expires,omitzero"`
	Disabled  bool      `json:"disabled,omitempty"`
}

// Policy is a named identity policy.
type Policy struct {
	Name     string `json:"name"`
	Document string `json:"document"`
	BuiltIn  bool   `json:"built_in,omitempty"`
}

// Directory is every entity, each list sorted by name. It has no secrets.
type Directory struct {
	Users    []User   `json:"users"`
	Groups   []Group  `json:"groups"`
	Keys     []Key    `json:"keys"`
	Policies []Policy `json:"policies"`

	Providers []Provider `json:"providers,omitempty"`
	Roles     []Role     `json:"roles,omitempty"`
	// NeedsUpgrade is always false, because a node serves identities only at a level that can change them.
	NeedsUpgrade bool `json:"needs_upgrade,omitempty"`
}

// Change edits a user or a group. Fields that are not set stay as they are.
type Change struct {
	Attach []string `json:"attach,omitempty"` // policies
	Detach []string `json:"detach,omitempty"`
	Grant  []Grant  `json:"grant,omitempty"`  // replaces an earlier grant for the same bucket
	Revoke []string `json:"revoke,omitempty"` // buckets

	GrantKMSKeys  []string `json:"grant_kms_keys,omitempty"` // master keys
	RevokeKMSKeys []string `json:"revoke_kms_keys,omitempty"`

	// For users only.
	Join         []string        `json:"join,omitempty"` // groups
	Leave        []string        `json:"leave,omitempty"`
	Disabled     *bool           `json:"disabled,omitempty"`
	RDMANetworks *[]netip.Prefix `json:"rdma_networks,omitempty"`
	Limits       LimitsChange    `json:"limits,omitzero"`
}

// KeyRequest describes a new access key.
type KeyRequest struct {
	// AccessKey and Secret import an existing key. Both are generated if empty.
	AccessKey string    `json:"access_key,omitempty"`
	Secret    string    `json:"secret_key,omitempty"`
	Expires   time.Time `json:"expires,omitzero"`
	Disabled  bool      `json:"disabled,omitempty"`
}
