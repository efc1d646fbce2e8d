// Package access is the console's section for users, groups, access keys and policies. Every page reads the whole directory
// with one admin call, and shows a part of it. A form holds only what it changes, so it never undoes another change.
//
//	access.go     the routes, and what all pages share
//	list.go       filters and paging
//	change.go     turns a form into a change of a user or a group
//	rights.go     the table of policies and grants
//	users.go, groups.go, keys.go, policies.go   the four tabs
//
// Saving a policy or a user's RDMA networks is refused if they have changed since the page was opened.
// That check is not atomic: of two simultaneous saves, the later wins. A user's page lists policies and
// grants, and does not evaluate bucket policies.
package access
