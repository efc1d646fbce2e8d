// Package delivery reads the change logs of the metadata groups that this node leads, and hands
// each change to the consumers of its bucket's subscribers. It decides what is tried when, and
// commits the cursors. It knows no protocol: packages notify and replicator talk to the targets.
//
// A Scanner is safe for concurrent use. A Queue belongs to the goroutine of its subscriber.
//
//	scanner.go   follows leadership, and holds the node's limits
//	group.go     finds a group's subscribers, and trims its logs
//	feed.go      starts, restarts and ends the delivery to one subscriber
//	run.go       its loop: read, dispatch, commit; slots.go takes its share of the node
//	queue.go     its window of pending changes, and backoff
//	order.go     which changes wait for those of other keys
//	consumer.go  what a consumer implements; sender.go is the simpler form for events
//	facts.go     errors and counters for the status
package delivery
