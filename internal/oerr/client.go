package oerr

import "errors"

// clientCaused is the marker of ByClient.
type clientCaused struct{ error }

func (e clientCaused) Unwrap() error { return e.error }

// ByClient marks an error that an S3 client can cause on a healthy node.
//
// Some such errors must be answered with 500 or 503, because clients retry on those. A transfer to
// memory that the client has freed is one. The marker keeps them from counting against the node.
// It changes neither the kind nor the text, and does not pass between nodes. Nil stays nil.
func ByClient(err error) error {
	if err == nil {
		return nil
	}
	return clientCaused{err}
}

// IsByClient reports whether err has the marker of ByClient, however deep it is wrapped.
// EncryptionChanged needs none: it comes from another node, and always follows a user's change.
func IsByClient(err error) bool {
	return errors.As(err, new(clientCaused)) || Is(err, EncryptionChanged)
}
