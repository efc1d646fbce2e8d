// Package events tests notifications and mc watch with real nodes, nats-server, mc and the AWS CLI.
package events
