// Package batchget defines the wire format of a batched GET, which reads many objects or ranges of
// one bucket in one request (docs/formats/batch-get.md). The S3 handler and the Go client share it.
// It imports only the standard library and keeps no state.
//
//	request.go   the request and its parser
//	manifest.go  the results, and their framing in an HTTP response
//	layout.go    where each body goes in the client's buffer
package batchget
