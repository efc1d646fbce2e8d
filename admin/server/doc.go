// Package server answers the admin API on a node's second port. /metrics and /-/live answer
// everybody. Every other request is signed as an S3 request is, and needs the action that routes.go
// lists.
//
// deps.go lists what the node supplies, and call.go authorizes and audits each request. admission.go shares
// slots and memory among callers, jsonlimit.go bounds their requests, and answer.go and stream.go
// send the answers. objectnames.go hides the keys that a caller may not list. Each other file has
// the handlers of one subject.
//
// The package knows no component: the node gives it small interfaces. It must not import s3, because
// authentication is a function in Config. The handler is safe for concurrent use.
package server
