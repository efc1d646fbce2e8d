package auth

import (
	"context"
	"errors"
	"net/http"

	"objstore/iam"
	"objstore/s3/apierr"
)

const tokenName = "X-Amz-Security-Token" //nolint:gosec // the name of a header, not a credential

// sessionToken returns the session token of a Signature V4 request, or "" if it has none.
func sessionToken(h http.Header, q Query) (string, error) {
	header, inQuery := h[tokenName], q.count(tokenName)
	if len(header)+inQuery == 0 {
		return "", nil
	}
	token := q.Get(tokenName)
	if inQuery == 0 {
		token = header[0]
	}
	if token == "" || inQuery > 1 || len(header) > 1 || (len(header) == 1 && header[0] != token) {
		return "", apierr.New(apierr.InvalidToken)
	}
	return token, nil
}

// secret returns the secret of g.AccessKey, and sets g.Identity.
func (v *Verifier) secret(ctx context.Context, g *Grant, token string) (string, error) {
	var err error
	g.Identity, err = v.identify(ctx, g.AccessKey, token)
	switch {
	case err == nil && g.Identity != nil && g.Identity.Secret != "":
		return string(g.Identity.Secret), nil
	case err == nil || errors.Is(err, iam.ErrUnknownKey):
		return "", apierr.New(apierr.InvalidAccessKeyID).With("AWSAccessKeyId", g.AccessKey)
	case errors.Is(err, iam.ErrInvalidToken):
		return "", apierr.New(apierr.InvalidToken)
	case errors.Is(err, iam.ErrExpiredToken):
		return "", apierr.New(apierr.ExpiredToken)
	}
	return "", &apierr.Error{Code: apierr.ServiceUnavailable, Err: err}
}
