package httpserver

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// keyring looks up access keys in the cluster's configuration.
type keyring struct {
	source cluster.Source
	misses atomic.Int64 // access keys being looked up in group 0
}

// maxKeyMisses is how many requests may wait for group 0 to say that it does not know a key either. Anybody can make one up, and they
// would take the places of those whose key is known.
const maxKeyMisses = 16

// credential looks an access key up. A miss costs one group-0 read before it becomes "no such key" (PROTOCOLS B).
func (k *keyring) credential(ctx context.Context, accessKey string) (string, bool, error) {
	c := k.source.View().Keys[accessKey]
	if c == nil {
		if k.misses.Add(1) > maxKeyMisses {
			k.misses.Add(-1)
			return "", false, oerr.Errorf("node.credential", oerr.Busy, "more than %d unknown access keys are being looked up", maxKeyMisses)
		}
		defer k.misses.Add(-1)
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		v, err := k.source.Sync(ctx)
		if err != nil {
			return "", false, err
		}
		c = v.Keys[accessKey]
	}
	if c == nil || c.Disabled {
		return "", false, nil
	}
	return string(c.Secret), true, nil
}

// authenticate lets the root credential in.
func (k *keyring) authenticate(v *auth.Verifier, r *http.Request) error {
	q, err := auth.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return oerr.E("admin.auth", oerr.InvalidArgument, err)
	}
	g, err := v.Verify(r.Context(), r, r.URL.EscapedPath(), q)
	if err != nil {
		kind := oerr.PermissionDenied
		var ae *apierr.Error
		if errors.As(err, &ae) && ae.Code == apierr.ServiceUnavailable {
			kind = oerr.Unavailable
		}
		return oerr.E("admin.auth", kind, err)
	}
	if g.Presigned { // it was made for whoever has the URL, who is no administrator
		return oerr.Errorf("admin.auth", oerr.PermissionDenied, "a presigned URL may not administer")
	}
	if c := k.source.View().Keys[g.AccessKey]; c == nil || !c.Root {
		return oerr.Errorf("admin.auth", oerr.PermissionDenied, "only the root credential may administer")
	}
	return nil
}
