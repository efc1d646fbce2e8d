// Package guest is what runs inside the two emulated machines: four nodes of a cluster, two on each, with control, TCP
// and S3 on one link and RDMA alone on the other, so that a fault on the RDMA link hits nothing else. Package softroce
// builds it as a test binary and starts it in both machines; anywhere else only the tests of its own checks run.
//
// Machine 1 drives; both run an agent that starts, signals and ends processes and runs commands, on the control link.
//
//	main_test.go     who is who: driver, agent, or neither
//	agent_test.go    the agent and its client
//	cluster_test.go  four nodes: start, kill, start again, wait until ready
//	client_test.go   S3 requests, one attempt each, each with a deadline
//	count_test.go    metrics of all nodes, counters of the devices, what is left behind
//	body_test.go     bodies that are made and checked without being kept
//	size_test.go     every size by its transport, exactly
//	load_test.go     the load that runs during faults, and the judgement of what it wrote
//	fault_test.go    the table of faults
//	check_test.go    the checks themselves: they can fail
//	refuse_test.go   starts that are refused, and require mode
//
// Of objstore it imports erasure (how long a shard is), internal/edge/sigv4 and internal/test/testcluster.
package guest
