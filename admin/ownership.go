package admin

import "objstore/iam/iamapi"

type (
	// Ownership is what the buckets that a user has created take, and its limits.
	Ownership = iamapi.Ownership
	// LimitsChange sets the limits of an Ownership.
	LimitsChange = iamapi.LimitsChange
)
