// Package admin is the client of the admin API, which each node serves on its second port, and the
// JSON documents of that API. Client and the types that it reaches keep their names, fields and
// signatures from one release to the next.
//
// client.go signs requests and tries one endpoint after another, stream.go reads the answers that
// have no time limit, and status.go maps error kinds to HTTP statuses. types.go, health.go and
// finding.go describe a cluster. Each other file has the documents and calls of one subject.
//
// The packages below this one are not promised: server answers the API, metrics exports to
// Prometheus, and table prints for people. This package must import none of them.
package admin
