// Package iam authenticates callers, decides what they may do, and manages users, groups, access keys and policies.
// Its state is in group 0. It knows nothing of HTTP. An Authority is safe for concurrent use.
package iam
