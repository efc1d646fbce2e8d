// Package health groups what a node observes and reports. It has no code of its own.
//
// A slow drive reaches the operator like this:
//
//  1. Package outlier compares the drive's latency with that of its peers, and lists it as slow.
//  2. For objstore admin info, node/internal/control/survey.go gathers every node's report.
//  3. condition/cluster.go derives what the cluster can serve, condition/slow.go writes the finding
//     with its next step, and condition/health.go ranks it among the others.
//
// The other packages each report one subject: backlog the undelivered replicas and events, traffic
// the recent requests, fabricwatch the RDMA ports' counters, clockwatch the other nodes' clocks,
// nodereport the machine, and preflight the files and certificates that will fail later.
package health
