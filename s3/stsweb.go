package s3

import (
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"objstore/iam"
	"objstore/iam/iamapi"
	"objstore/iam/oidc"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

const opWebIdentity = "AssumeRoleWithWebIdentity"

// Anyone can send a token, and verifying one costs CPU. A quota of failures would let one broken
// job lock out all others behind the same proxy. Instead, addresses share a pool of places, and a
// refused token keeps its place for refusalPause. An IPv6 /64 counts as one address.
//
// Invariant: a node verifies at most exchangePlaces bad tokens in each refusalPause, and no
// unverified token takes a request slot.
const (
	exchangePlaces     = 256
	exchangePlaceBytes = 4 << 10 // a larger request takes several places
)

// roleARN matches a role's ARN in any partition and account, or its bare name.
var roleARN = regexp.MustCompile(`^(?:arn:[a-z-]+:iam:[a-z0-9-]*:\d*:role/)?([\w+=,.@-]{1,64})$`)

// assumeRoleWithWebIdentity exchanges a provider's token for a session. The token is the only
// credential: a signature adds nothing.
func assumeRoleWithWebIdentity(q *request, params auth.Query) error {
	q.op = &route{name: opWebIdentity, method: http.MethodPost, level: onService}
	q.w.slot.release()
	q.grant = nil
	role := roleARN.FindStringSubmatch(strings.TrimSpace(params.Get("RoleArn")))
	raw := strings.TrimSpace(params.Get("WebIdentityToken")) // SDKs send a file's final line break
	switch {
	case strings.TrimSpace(params.Get("RoleArn")) == "": // MinIO would take the rights from a claim
		return stsInvalid("RoleArn is missing. Set AWS_ROLE_ARN, or the client's role, to %sNAME.", iamapi.RoleARNPrefix)
	case role == nil:
		return stsInvalid("RoleArn must have the form %sNAME.", iamapi.RoleARNPrefix)
	case raw == "":
		return stsInvalid("WebIdentityToken is missing or empty.")
	}
	who, token, err := q.identifyWeb(role[1], raw)
	if err != nil {
		return err
	}
	q.grant = &auth.Grant{Identity: who}
	if err := q.takeSlot(); err != nil {
		return err
	}
	// MinIO uses the access token to ask the provider for more claims. Without them, a role can only refuse more.
	params = slices.DeleteFunc(params, func(p auth.Param) bool { return p.Name == "WebIdentityToken" || p.Name == "WebIdentityAccessToken" })
	return q.startSession(params, func(x *xmlBuf) {
		x.elem("SubjectFromWebIdentityToken", token.Subject)
		x.elem("Provider", token.Issuer)
		x.elem("Audience", token.Audience)
	})
}

func (q *request) identifyWeb(role, raw string) (*iam.Identity, *oidc.Token, error) {
	size := q.body.n + int64(len(q.r.URL.RawQuery))
	place, ok := q.h.exchanges.TryAcquire(q.origin(), 1+size/exchangePlaceBytes)
	if !ok {
		return nil, nil, apierr.Errorf(apierr.SlowDown, "Too many web identity tokens are being verified. Retry.")
	}
	defer place.Release()
	who, token, err := q.h.deps.Authority.IdentifyWeb(q.ctx(), role, raw)
	if err == nil {
		return who, token, nil
	}
	time.Sleep(refusalPause) // also if the client hangs up, or that would lift the limit
	if !oerr.Is(err, oerr.PermissionDenied) {
		return nil, nil, err
	}
	reason := causeText(err)
	q.access.denials.first = &denial{"sts:" + opWebIdentity, iamapi.RoleARNPrefix + role, errors.New(reason)}
	switch {
	case errors.Is(err, oidc.ErrUnreachable): // the reason describes the operator's network
		err = stsErrorf(idpUnreachable, apierr.InvalidRequest,
			"The node cannot fetch the provider's keys. Its audit log has the cause.")
	case errors.Is(err, oidc.ErrExpired):
		err = stsErrorf("ExpiredTokenException", apierr.ExpiredToken, "%s", reason)
	case errors.Is(err, oidc.ErrInvalid):
		err = stsErrorf("InvalidIdentityToken", apierr.InvalidToken, "%s", reason)
	default:
		err = apierr.Errorf(apierr.AccessDenied, "%s", reason)
	}
	return nil, nil, err
}

// rdmaHolder names whom the request's RC connections and penalties belong to. A role's session
// keeps both when it is renewed.
func (q *request) rdmaHolder() string {
	if who := q.grant.Identity; who != nil {
		return who.Holder()
	}
	return q.grant.AccessKey
}
