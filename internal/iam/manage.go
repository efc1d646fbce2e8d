package iam

import (
	"context"
	"net/netip"
	"time"
)

// Every change in this file is one group 0 command. A missing entity is NoSuchEntity. One that exists already, or is
// still in use, is Conflict.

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
}

// Directory returns all entities as of the call.
func (a *Authority) Directory(ctx context.Context) (Directory, error) { return Directory{}, notBuilt() }

// Change edits a user or a group. Fields that are not set stay as they are.
type Change struct {
	Attach []string `json:"attach,omitempty"` // policies
	Detach []string `json:"detach,omitempty"`
	Grant  []Grant  `json:"grant,omitempty"`  // replaces an earlier grant for the same bucket
	Revoke []string `json:"revoke,omitempty"` // buckets

	// For users only.
	Join         []string        `json:"join,omitempty"` // groups
	Leave        []string        `json:"leave,omitempty"`
	Disabled     *bool           `json:"disabled,omitempty"`
	RDMANetworks *[]netip.Prefix `json:"rdma_networks,omitempty"`
}

// KeyRequest describes a new access key.
type KeyRequest struct {
	// AccessKey and Secret import an existing key. Both are generated if empty.
	AccessKey string    `json:"access_key,omitempty"`
	Secret    string    `json:"secret_key,omitempty"`
	Expires   time.Time `json:"expires,omitzero"`
}

// CreateUser creates a user with the rights in change and a first access key, all or nothing.
func (a *Authority) CreateUser(ctx context.Context, name string, change Change, key KeyRequest) (User, Key, error) {
	return User{}, Key{}, notBuilt()
}

// UpdateUser changes a user.
func (a *Authority) UpdateUser(ctx context.Context, name string, change Change) (User, error) {
	return User{}, notBuilt()
}

// DeleteUser removes a user and its access keys. Its buckets and objects stay.
func (a *Authority) DeleteUser(ctx context.Context, name string) error { return notBuilt() }

// CreateGroup creates a group with the rights in change.
func (a *Authority) CreateGroup(ctx context.Context, name string, change Change) (Group, error) {
	return Group{}, notBuilt()
}

// UpdateGroup changes a group.
func (a *Authority) UpdateGroup(ctx context.Context, name string, change Change) (Group, error) {
	return Group{}, notBuilt()
}

// DeleteGroup removes a group that has no members.
func (a *Authority) DeleteGroup(ctx context.Context, name string) error { return notBuilt() }

// CreateKey adds an access key to a user, or to root if user is RootName. Root's keys cannot expire.
func (a *Authority) CreateKey(ctx context.Context, user string, req KeyRequest) (Key, error) {
	return Key{}, notBuilt()
}

// SetKeyDisabled disables or enables an access key. Root always keeps one enabled key.
func (a *Authority) SetKeyDisabled(ctx context.Context, accessKey string, disabled bool) error {
	return notBuilt()
}

// DeleteKey revokes an access key and its sessions. Root always keeps one enabled key.
func (a *Authority) DeleteKey(ctx context.Context, accessKey string) error { return notBuilt() }

// PutPolicy creates or replaces a named policy. Built-in policies cannot be changed.
func (a *Authority) PutPolicy(ctx context.Context, name, document string) error { return notBuilt() }

// DeletePolicy removes a policy that is not attached to anyone.
func (a *Authority) DeletePolicy(ctx context.Context, name string) error { return notBuilt() }
