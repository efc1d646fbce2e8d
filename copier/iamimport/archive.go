package iamimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// archiveImport is the source for MinIO's archive.
type archiveImport struct {
	applier
	s3     *http.Client
	export *Export
	opts   Options
}

func (a *archiveImport) noun() string { return "archive" }

func (a *archiveImport) gave(_, right string) bool { return a.have.owned[right] }

// checkArchive refuses the archive of another MinIO, which would disable every imported user and
// remove their groups and policies. An archive does not name its server, so the proof is a key that
// it shares with the earlier import, secret included. A disabled key's secret cannot be tested.
func (a *archiveImport) checkArchive(ctx context.Context) error {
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
	return oerr.Errorf("iamimport.import", oerr.Conflict, "the archive has none of the %d working keys of the users that were "+
		"imported from this address, so it may be from another MinIO; check the file; if it is right, --accept-source "+
		"replaces those keys or disables them, and removes the imported groups and policies that it lacks", working)
}

// advanceTime refuses an archive that is older than the last, and records the time of any other.
// That does not count as a change, because each export has a new time.
func (a *archiveImport) advanceTime(ctx context.Context) error {
	if a.export.time.IsZero() {
		return nil
	}
	if err := a.checkTime(a.export.time); err != nil && !a.opts.AcceptSource {
		return err
	}
	a.putTime(ctx, a.export.time)
	a.Changes = 0
	return a.err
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

// revokeKey deletes a key that has changed or belongs elsewhere now. putUser creates it again.
func (a *archiveImport) revokeKey(ctx context.Context, u admin.User, k admin.Key) {
	about, want := subject("access key", k.AccessKey), a.users[u.Name]
	i := slices.IndexFunc(want.keys, func(w admin.KeyRequest) bool { return w.AccessKey == k.AccessKey })
	exported := a.export.hasKey(k.AccessKey)
	switch {
	case a.err != nil, !exported && (k.Disabled || generatedKey.MatchString(k.AccessKey)):
		return
	case !exported && !a.have.ownsKey(k.AccessKey):
		a.noteUnlistedKey(k)
		return
	case k.Disabled:
		a.note(about, "it is disabled here, and is left alone; remove it to import it again")
		return
	case !exported, i < 0 && a.have.disabledHere(u.Name):
		// The first kind can be enabled again, and the second would work under its next user.
		a.mustChange(about, func() error { return a.client.SetKeyDisabled(ctx, k.AccessKey, true) })
		a.noteUpdate(about, "it is", "disabled")
		return
	case i < 0 || !want.keys[i].Expires.Equal(k.Expires):
	case u.Disabled:
		// Its secret cannot be tested, so it is written again. That does not count as a change.
		defer func(changes int) { a.Changes = changes }(a.Changes)
		a.mustChange(about, func() error { return a.client.DeleteKey(ctx, k.AccessKey) })
		a.change(about, func() error { return errorOf(a.client.CreateKey(ctx, u.Name, want.keys[i])) })
		return
	default:
		var same bool
		if same, a.err = a.signs(ctx, want.keys[i]); same {
			return
		}
	}
	a.mustChange(about, func() error { return a.client.DeleteKey(ctx, k.AccessKey) })
	a.deleted[k.AccessKey] = true
}

// noteUnlistedKey reports a key that the archive lacks, and no import is known to have made.
func (a *archiveImport) noteUnlistedKey(k admin.Key) {
	a.skip(subject("access key", k.AccessKey), "it is not in the archive, and is kept, because it may have been added here; "+
		"if MinIO has revoked it, disable it with 'objstore admin key disable'")
}

// signs reports whether the cluster accepts a key's secret. The admin API never returns secrets, and
// a stored digest would let its readers guess them. GetCallerIdentity needs no right.
func (a *archiveImport) signs(ctx context.Context, k admin.KeyRequest) (bool, error) {
	const query = "Action=GetCallerIdentity"
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(a.opts.Endpoint, "/")+"/?"+query, nil)
	if err != nil {
		return false, err
	}
	date, auth := sigv4.New(k.AccessKey, k.Secret, a.opts.Region, "sts").Sign(time.Now(),
		sigv4.Request{Method: r.Method, Host: r.URL.Host, Path: "/", Query: query, Hash: sigv4.EmptyPayload})
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("X-Amz-Content-Sha256", sigv4.EmptyPayload)
	r.Header.Set("Authorization", auth)
	resp, err := a.s3.Do(r)
	if err != nil {
		return false, fmt.Errorf("test access key %s: %w", k.AccessKey, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	switch {
	case bytes.Contains(body, []byte("<GetCallerIdentityResult")):
		return true, nil
	case bytes.Contains(body, []byte("<Code>SignatureDoesNotMatch<")):
		return false, nil
	}
	return false, errors.Join(fmt.Errorf("test access key %s: %s answered %d", k.AccessKey, r.URL.Host, resp.StatusCode), err)
}
