// Package s3rdma tests S3 over RDMA with real node processes and real clients over the emulated mlx5 device
// (internal/verbs/double). Servers run in a network namespace of their own, joined to the clients' by a pair of virtual
// interfaces, so that both sides have the addresses that the rules are about. Each test runs in a
// process of its own (testcluster.RunIsolated). The package has tests only.
package s3rdma
