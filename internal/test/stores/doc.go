// Package stores is the harness for tests that copy between two S3 stores, by migration or by
// replication. The methods of a Rig end the test when they fail, so call them on its goroutine.
//
//	rig.go      runs objstore, mc and the AWS CLI
//	server.go   starts and connects to objstore and MinIO
//	objects.go  writes objects and compares histories
//	proxy.go    injects faults in front of a store
package stores
