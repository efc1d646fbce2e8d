package httpserver

import (
	"context"

	"objstore/internal/iam"
	"objstore/internal/oerr"
	"objstore/s3/auth"
)

// rootLookup finds only root's keys, for a verifier that does not use Identify.
func rootLookup(a *iam.Authority) auth.Lookup {
	return func(ctx context.Context, accessKey string) (string, bool, error) {
		who, err := a.Identify(ctx, accessKey, "")
		if oerr.Is(err, oerr.PermissionDenied) {
			return "", false, nil
		} else if err != nil {
			return "", false, err
		}
		return string(who.Secret), who.Root, nil
	}
}
