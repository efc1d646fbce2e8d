package iam

import (
	"net/netip"

	"objstore/cluster"
	"objstore/internal/policy"
)

// RootID is the canonical ID of root, which owns the buckets that root created.
const RootID = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4"

// RootName is the user name that stands for root in commands and logs.
const RootName = "root"

// Identity is an authenticated caller. It is immutable. A nil *Identity is an anonymous caller.
type Identity struct {
	policy.Principal
	AccessKey string
	Secret    cluster.SecretString // what the caller signs with
	// Temporary is set for credentials from AssumeRole. Even root's are limited by their session policy.
	Temporary bool
	// RDMANetworks, unless empty, are the only networks that this caller's RDMA tokens may name. They narrow the
	// node's own rules and never widen them.
	RDMANetworks []netip.Prefix
}
