// Package target manages the services outside the cluster that receive replicas and notifications.
// It speaks none of their protocols: the node passes in the connection checks.
//
// registry.go opens targets for senders, and endpoint.go is what they get. manage.go serves the
// admin API, edit.go applies a request to a target, and address.go reads URLs. redact.go keeps
// secrets out of errors, and lookup.go names a DNS timeout in them.
//
// A Registry is safe for concurrent use.
package target
