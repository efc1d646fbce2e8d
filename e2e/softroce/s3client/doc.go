// Package s3client is what e2e/softroce runs inside emulated machines to try S3 over RDMA without DC: a node on machine 1, and
// on machine 2, or on the same one where there is only one, a client that moves bodies over connections. Its tests are built
// into one binary; elsewhere they skip.
//
//	main_test.go    roles; agent_test.go runs what the tests need done on machine 1
//	run_test.go     all of it, on one node
//	server_test.go  the node: started, killed, asked for its metrics
//	client_test.go  clients: of package client, foreign ones that sign their own requests, and one that is killed
//	move_test.go    bodies of all sizes, ranges, parts
//	token_test.go   tokens of others, and what a client forgets to do
//	check_test.go   objstore admin diagnose --rdma-check
//	fault_test.go   processes killed and stopped in the middle, ports that go down, connections left idle
package s3client
