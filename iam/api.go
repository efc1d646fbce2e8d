package iam

import "objstore/iam/iamapi"

// The requests and results of an Authority's methods.
type (
	User       = iamapi.User
	Grant      = iamapi.Grant
	Group      = iamapi.Group
	Key        = iamapi.Key
	Policy     = iamapi.Policy
	Directory  = iamapi.Directory
	Change     = iamapi.Change
	KeyRequest = iamapi.KeyRequest

	Provider        = iamapi.Provider
	ProviderRequest = iamapi.ProviderRequest
	Role            = iamapi.Role
	RoleRequest     = iamapi.RoleRequest
)
