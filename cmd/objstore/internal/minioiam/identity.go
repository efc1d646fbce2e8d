package minioiam

import (
	"context"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

// checkArchive refuses the archive of another MinIO, which would disable every imported user and
// remove their groups and policies. An archive does not name its server, so the proof is a key that
// it shares with the earlier import, secret included. A disabled key's secret cannot be tested.
func (a *applier) checkArchive(ctx context.Context) error {
	if a.opts.AcceptSource {
		return nil
	}
	working := 0
	for _, accessKey := range sortedKeys(a.have.keys) {
		k := a.have.keys[accessKey]
		if !a.have.ownsUser(k.User) || generatedKey.MatchString(accessKey) {
			continue
		}
		secret, exported := a.export.secretOf(accessKey)
		if k.Disabled || a.have.users[fold(k.User)].Disabled || (!k.Expires.IsZero() && k.Expires.Before(time.Now())) {
			if exported {
				return nil
			}
			continue
		}
		working++
		if exported {
			if same, err := a.signs(ctx, admin.KeyRequest{AccessKey: accessKey, Secret: secret}); same || err != nil {
				return err
			}
		}
	}
	if working == 0 {
		return nil
	}
	return oerr.Errorf("minioiam.import", oerr.Conflict, "the archive has none of the %d working keys of the users that were "+
		"imported from this address, so it may be from another MinIO; check the file; if it is right, --accept-source "+
		"replaces those keys or disables them, and removes the imported groups and policies that it lacks", working)
}

func (e *Export) secretOf(accessKey string) (secret string, exported bool) {
	if u, isUser := e.users[accessKey]; isUser {
		return u.SecretKey, true
	}
	account, isAccount := e.accounts[accessKey]
	return account.SecretKey, isAccount
}

func (e *Export) hasKey(accessKey string) bool {
	_, exported := e.secretOf(accessKey)
	return exported
}
