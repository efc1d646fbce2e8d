package iam

import (
	"context"
	"time"

	"objstore/cluster"
)

// Limits of a session's lifetime.
const (
	MinSession     = 15 * time.Minute
	DefaultSession = time.Hour
	MaxSession     = 12 * time.Hour
)

// SessionRequest asks for temporary credentials.
type SessionRequest struct {
	Name     string
	Duration time.Duration // 0 is DefaultSession
	// Policy and the stored policies in PolicyNames are the session policies. If there are any, the session may do
	// only what both they and its user allow.
	Policy      string
	PolicyNames []string
}

// Session is a set of temporary credentials. It ends when it expires, or with the access key that created it.
type Session struct {
	AccessKey     string
	Secret, Token cluster.SecretString
	Expires       time.Time
}

// NewSession issues temporary credentials. The caller must have authorized sts:AssumeRole. A temporary identity cannot
// create a session.
func (a *Authority) NewSession(ctx context.Context, who *Identity, req *SessionRequest) (Session, error) {
	return Session{}, notBuilt()
}
