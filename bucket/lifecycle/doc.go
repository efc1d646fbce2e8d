// Package lifecycle is the language of S3 lifecycle rules. It has no clock and does no I/O.
//
// rules.go has the rules, their validation and their stored form. xmlin.go and xmlout.go convert them from and to S3's
// XML. schedule.go decides when a version, delete marker or upload expires, and cache.go keeps schedules for reuse.
// warning.go finds likely mistakes.
// Package repair scans the buckets, and package metadata checks each expiration again when it applies it.
//
// A Schedule is immutable. It and a Cache are safe for concurrent use.
package lifecycle
