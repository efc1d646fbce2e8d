// Package crowd tests that one node serves many slow clients at once, with the sizes that it
// derives for two cores. No client retries. During every load, another user's requests must
// succeed, and the node's resident and socket memory together must stay under 1 GiB.
//
//	crowd_test.go      the four loads, for each erasure profile, plain and encrypted
//	cases_test.go      bursts, stalled users, anonymous callers, and an overwritten object
//	programs_test.go   boto3 and the AWS CLI
//	load_test.go       runs a load's clients at their pace, and reports their failures
//	bystander_test.go  the other user
//	memory_test.go     measures resident and socket memory
//	cluster_test.go    the nodes, users and stored objects
//	request_test.go    a small S3 client that verifies what it reads
package crowd
