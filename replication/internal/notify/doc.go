// Package notify sends events to webhooks and NATS JetStream. Each send is one attempt, which
// succeeds only if the receiver has acknowledged the event. Nothing is buffered here: the change log
// is the queue, and package delivery decides when to try again.
//
//	notifier.go  the Sender of a subscription, and the connections that subscriptions share
//	refusal.go   when an event that the receiver calls invalid is given up
//	webhook.go   HTTP
//	nats.go      JetStream
package notify
