// Package diagnose collects the archive of objstore admin diagnose (docs/formats/diagnose.md).
//
// Collecting never fails: what cannot be had is listed in the archive with the reason. It changes nothing in the cluster.
// The archive leaves the user's site, so it holds only the answers of named admin calls, filtered by redact.go.
//
//	collect.go  the steps, and the parts that describe the whole cluster
//	node.go     one node, or this machine
//	speed.go    the speed test
//	hardware.go the RDMA check, which runs only on request and uses a bucket of its own
//	redact.go   what is removed from settings, metrics and cluster info
//	archive.go  the files of the archive
//	summary.go  summary.txt
package diagnose
