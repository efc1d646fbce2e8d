// Package cp tests objstore cp by HTTP, against a node behind a proxy that injects faults.
// e2e/s3rdma has its tests with RDMA, with a node's death and with MinIO.
package cp
