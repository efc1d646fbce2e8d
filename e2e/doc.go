// Package e2e runs the real binary as whole clusters on this machine: real S3 clients, killed and paused processes,
// damaged shards, power loss under real file systems. Everything is started by the tests and ended by pid. Histories
// are recorded with a raw client on internal/edge/sigv4, because judging them needs a client that never retries.
package e2e
