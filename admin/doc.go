// Package admin is the second port of a node: what operators and their tools ask. /metrics and /-/live answer
// everybody; everything else is signed as an S3 request is, and needs the action that routes.go lists.
//
// admission.go shares slots and memory among callers, jsonlimit.go bounds their requests, and answer.go sends the answers.
// routes.go has the routes, call.go their authorization and audit, types.go the JSON documents, metrics.go the hooks that count and time, collect.go what is
// read from the components when somebody scrapes, fabric.go the fabric's counters among that, pfccheck.go the questions of
// pfc-check, client.go the client that the commands use, table.go prints for people. The package knows no component: the node gives it small interfaces. It must not import s3 (authentication is
// a function in Config) nor hold a global registry.
package admin
