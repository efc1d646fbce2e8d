// Package bucket groups the rules that a bucket's owner writes. It has no code of its own.
//
// Package lifecycle says when versions and uploads expire, and package event which changes are announced. The S3 edge
// checks a rule when it is stored. Packages repair and replication carry it out.
package bucket
