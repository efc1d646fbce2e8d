// Package iam authenticates callers, decides what they may do, and manages users, groups, access keys and policies.
// Its state is in group 0. It knows nothing of HTTP. An Authority is safe for concurrent use.
//
// For a signed GET, identity.go finds the holder of the access key, and fresh.go checks that this
// node's copy of the keys is recent. authorize.go then has package policy evaluate the user's and the
// bucket's policies. Package bucketpin ties the request to the bucket that was judged, and a denial
// becomes an event of package audit. Package oidc verifies the tokens of outside providers.
//
//	identity.go   Identify: who holds an access key
//	session.go    temporary credentials; token.go is their format
//	role.go       OpenID Connect providers and roles; webidentity.go admits their tokens
//	              and provideroutage.go reports those whose keys cannot be fetched
//	authorize.go  Authorize; context.go has its condition keys, and builtin.go the built-in policies
//	fresh.go      how recent this node's copy of group 0 is
//	manage.go     changes to users, groups, keys and policies; directory.go lists them
//	api.go        their requests and results, which package iamapi defines
//	review.go     refuses new policies that cannot work, and finds stored ones
//	bucket.go     bucket policies, public access blocks and CORS rules
package iam
