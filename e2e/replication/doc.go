// Package replication tests bucket replication as an operator uses it: between real clusters, and
// to a real MinIO server, which scripts/test-apps-tools installs. It runs the commands of
// docs/operations/replication.md and docs/operations/failover.md, and every destination grants only
// the first page's policy.
package replication
