// Package table prints the documents of the admin API for people. Each exported function writes one
// document, and is named after it. Programs should read the JSON, because the wording may change.
//
// info.go prints a cluster, and infolarge.go sums up a large one. Each other file prints the documents
// of one subject. The package has no state, and sends no requests.
package table
