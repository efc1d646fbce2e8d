// Package iam authenticates callers, decides what they may do, and manages users, groups, access keys and policies.
// Its state is in group 0. It knows nothing of HTTP. An Authority is safe for concurrent use.
//
// A cluster is one account: root and its users share one bucket namespace. Several accounts would need
// object ownership, ACLs and cross-account rules, and policies alone can separate teams.
//
// Every node decides from its own copy of group 0, because a read for each request would let one leader
// limit the whole cluster's request rate. A node that is cut off must not accept a revoked key forever,
// so it confirms its copy once a second and before it denies a request, and answers 503 after
// OBJ_AUTH_MAX_AGE without a confirmation. Every node holds all identities in memory, so their number
// and size are bounded.
//
// Signature Version 4 needs the secret itself, so a hash cannot be stored. A secret is instead
// encrypted with the seal key before it is proposed, and that key is never in group 0. Policies are not
// parsed in apply, because a change to the parser would make replicas of different releases diverge.
//
// A session is a token that is encrypted with the seal key. Storing sessions would cost a Raft commit
// each, and let any user fill group 0. One session therefore cannot be revoked alone: it is valid while
// the key or role that created it is.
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
//	usage.go      who may see a bucket's usage and quota
//	sender.go     further decisions for what an unlisted proxy states, and for a body that moves by RDMA
//	rule.go       the rights of a rule's author; rulekeys.go has its condition keys, and target.go its target
//	fresh.go      how recent this node's copy of group 0 is
//	manage.go     changes to users, groups, keys and policies; directory.go lists them
//	newname.go    keeps a new user from inheriting the rights of its name
//	api.go        their requests and results, which package iamapi defines
//	review.go     refuses new policies that cannot work, and finds stored ones
//	bucket.go     bucket policies, public access blocks and CORS rules
package iam
