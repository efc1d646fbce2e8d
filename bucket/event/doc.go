// Package event turns the changes of a bucket into S3's event messages, and holds the rules that
// select them. It does no I/O, and is safe for concurrent use.
//
//	filter.go  event names, and the Filter that selects changes
//	probe.go   replication's test object, which causes no events
//	rule.go    the rules of a bucket, and their stored form
//	xml.go     NotificationConfiguration
//	record.go  the JSON message, event IDs and sequencers
package event
