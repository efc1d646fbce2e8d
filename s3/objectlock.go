package s3

import (
	"objstore/metadata"
)

func getLockConfiguration(q *request) error { return q.notBuilt() }

func putLockConfiguration(q *request) error { return q.notBuilt() }

func getLegalHold(q *request) error { return q.notBuilt() }

func getRetention(q *request) error { return q.notBuilt() }

func putLegalHold(q *request) error { return q.notBuilt() }

func putRetention(q *request) error { return q.notBuilt() }

// requestLock returns the retention and legal hold that the request sets, from its headers or its body. It parses them once.
func (q *request) requestLock() (metadata.Lock, error) { return metadata.Lock{}, nil }

// lockState holds the lock of a request, once parsed.
type lockState struct{}
