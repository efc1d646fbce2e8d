package cluster

import (
	"encoding/base64"
	"net/netip"
	"strings"

	"objstore/internal/format"
	"objstore/internal/format/frozentext"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Limits of identities and access settings. Apply enforces them, so changing one needs a new format level.
const (
	MaxUsers          = 10_000
	MaxUserGroups     = 1000
	MaxPolicies       = 2000
	MaxKeys           = 20_000 // root's keys may exceed it
	MaxKeysPerUser    = 16     // and of root
	MaxGroupsPerUser  = 16
	MaxAttached       = 20  // policies of one user or group
	MaxGrants         = 100 // of one user or group
	MaxRDMANetworks   = 32  // of one user
	MaxPolicyBytes    = 20 << 10
	MaxCORSBytes      = 64 << 10
	MaxDirectoryBytes = 16 << 20 // all users, groups, named policies, providers and roles
	// MaxAccessBytes bounds all bucket policies and CORS rules. It is separate from MaxDirectoryBytes, so that the owners of
	// buckets cannot use up the administrator's space.
	MaxAccessBytes = 32 << 20
)

// Root's user name and canonical ID.
const (
	RootName = "root"
	RootID   = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4"
)

// FoldName returns the form in which the names of users, groups and policies are compared and referred to.
func FoldName(name string) string { return frozentext.ToLower(name) }

// Bytes is an immutable byte string. It is base64 in JSON, so every byte survives and the encoded size is predictable.
type Bytes string

// MarshalText implements encoding.TextMarshaler.
func (b Bytes) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, []byte(b)), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (b *Bytes) UnmarshalText(text []byte) error {
	raw, err := base64.StdEncoding.AppendDecode(nil, text)
	*b = Bytes(raw)
	return err
}

// Rights are the policies and grants of a user or a group.
type Rights struct {
	Policies []string `json:"policies,omitempty"` // by FoldName, sorted
	Grants   []Grant  `json:"grants,omitempty"`   // sorted by bucket
	KMSKeys  []string `json:"kms_keys,omitempty"` // master keys that requests may name, sorted
}

// Grant gives access to the objects of the bucket with this name, whether or not it exists yet.
type Grant struct {
	Bucket string `json:"bucket"`
	Write  bool   `json:"write,omitempty"`
}

// User is a holder of access keys other than root.
type User struct {
	Name     string   `json:"name"`
	ID       string   `json:"id"`      // canonical ID: 64 random hexadecimal digits
	Created  int64    `json:"created"` // Unix milliseconds
	Disabled bool     `json:"disabled,omitempty"`
	Groups   []string `json:"groups,omitempty"` // by FoldName, sorted
	Rights
	RDMANetworks []netip.Prefix `json:"rdma_networks,omitempty"`
	Limits       OwnerLimits    `json:"limits,omitzero"`
}

// UserGroup gives its rights to the users that name it.
type UserGroup struct {
	Name string `json:"name"`
	Rights
}

// Policy is a named identity policy. Apply does not read the document.
type Policy struct {
	Name     string `json:"name"`
	Document Bytes  `json:"document"`
}

// PublicAccessBlock is a bucket's public access block.
type PublicAccessBlock struct {
	BlockPublicACLs       bool `json:"block_public_acls,omitempty"`
	IgnorePublicACLs      bool `json:"ignore_public_acls,omitempty"`
	BlockPublicPolicy     bool `json:"block_public_policy,omitempty"`
	RestrictPublicBuckets bool `json:"restrict_public_buckets,omitempty"`
}

// BucketAccess holds a bucket's access settings. It is removed with the bucket.
type BucketAccess struct {
	Bucket ident.ID           `json:"bucket"`
	Policy Bytes              `json:"policy,omitempty"`
	Public bool               `json:"public,omitempty"` // the proposer found Policy to be public
	Block  *PublicAccessBlock `json:"block,omitempty"`
	CORS   Bytes              `json:"cors,omitempty"`

	NoOwnershipControls bool `json:"no_ownership_controls,omitempty"` // from format.Ownership
}

// IAMChange holds the arguments of the commands for identities and access settings. Fields that are not set change nothing.
type IAMChange struct {
	Name   string  `json:"name,omitempty"` // of the user, group, policy or access key
	UserID string  `json:"user_id,omitempty"`
	Key    *NewKey `json:"key,omitempty"`

	Attach []string `json:"attach,omitempty"`
	// BuiltIn lists the names in Attach that need no row. The proposer decides, so a release can add a built-in policy.
	BuiltIn      []string        `json:"built_in,omitempty"`
	Detach       []string        `json:"detach,omitempty"`
	Grant        []Grant         `json:"grant,omitempty"`
	Revoke       []string        `json:"revoke,omitempty"`
	Join         []string        `json:"join,omitempty"`
	Leave        []string        `json:"leave,omitempty"`
	Disabled     *bool           `json:"disabled,omitempty"`
	RDMANetworks *[]netip.Prefix `json:"rdma_networks,omitempty"` // must not point to nil, which JSON reads back as not set

	Document Bytes              `json:"document,omitempty"` // a policy, or CORS rules
	Public   bool               `json:"public,omitempty"`   // the bucket policy in Document is public
	Block    *PublicAccessBlock `json:"block,omitempty"`

	// These need format.OwnerLimits.
	Limits OwnerLimitsChange `json:"limits,omitzero"`
	ByRoot bool              `json:"by_root,omitempty"` // root changes the bucket's setting

	// These need format.Encryption.
	GrantKMSKeys  []string `json:"grant_kms_keys,omitempty"`
	RevokeKMSKeys []string `json:"revoke_kms_keys,omitempty"`

	WebIdentityChange
}

// applyIAM applies the commands that take an IAMChange. Each one checks everything before it changes anything.
func (s *State) applyIAM(cmd *Command) CommandResult {
	switch {
	case s.head.Format < format.Identities:
		return refuse(oerr.NotImplemented, "%s needs cluster format level %d", cmd.Op, format.Identities)
	case cmd.IAM == nil:
		return refuse(oerr.InvalidArgument, "%s: no arguments", cmd.Op)
	}
	switch cmd.Op {
	case OpCreateUser:
		return s.applyCreateUser(cmd)
	case OpUpdateUser:
		return s.applyUpdateUser(cmd)
	case OpDeleteUser:
		return s.applyDeleteUser(cmd.IAM.Name)
	case OpCreateGroup, OpUpdateGroup:
		return s.applyPutGroup(cmd)
	case OpDeleteGroup:
		return s.applyDeleteGroup(cmd.IAM.Name)
	case OpCreateKey:
		return s.applyCreateKey(cmd)
	case OpUpdateKey, OpDeleteKey:
		return s.applyChangeKey(cmd)
	case OpPutPolicy:
		return s.applyPutPolicy(cmd.IAM)
	case OpDeletePolicy:
		return s.applyDeletePolicy(cmd.IAM.Name)
	default:
		return s.applyBucketAccess(cmd)
	}
}

// checkName accepts the characters of AWS IAM names. The first one is restricted so that no name looks like a flag or a path.
func checkName(kind, name string) CommandResult {
	if name == "" || len(name) > MaxNameLen || !onlyAlnumOr(name[:1], "_") || !onlyAlnumOr(name, "_+=,.@-") {
		return refuse(oerr.InvalidArgument, "invalid %s name %s: use 1 to %d letters, digits and _+=,.@- and start with a letter or digit",
			kind, quoteShort(name), MaxNameLen)
	}
	return CommandResult{}
}

// onlyAlnumOr reports whether s has only ASCII letters, digits and the characters in extra.
func onlyAlnumOr(s, extra string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune(extra, r)
	})
}

func noSuchEntity(kind, name string) CommandResult {
	return refuse(oerr.NoSuchEntity, "there is no %s %s", kind, quoteShort(name))
}

func tooMany(what string, limit int) CommandResult {
	return refuse(oerr.InvalidArgument, "too many %s: the limit is %d", what, limit)
}
