package iam

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/iam/iamapi"
	"objstore/iam/policy"
	"objstore/internal/oerr"
)

// Limits of a session's lifetime.
const (
	MinSession     = 15 * time.Minute
	DefaultSession = time.Hour
	MaxSession     = 12 * time.Hour
)

// Limits of a session's other parameters, as in AWS. They keep a token below 3.5 KiB.
const (
	MaxSessionName        = 64 // bytes
	MaxSessionPolicyNames = 10
	MaxSessionPolicy      = 2048 // bytes of the policy without white space, and of the policy names, together
)

// SessionRequest asks for temporary credentials.
type SessionRequest struct {
	Name     string
	Role     string        // the name of the role that the caller asked for, if any
	Duration time.Duration // 0 is DefaultSession, or the role's longest session if that is shorter
	// Policy and the stored policies in PolicyNames are the session policies. If there are any, the session may do
	// only what both they and its user allow.
	Policy      string
	PolicyNames []string
}

// Session is a set of temporary credentials. It ends when it expires, or with the access key or role that created it.
type Session struct {
	AccessKey     string
	Secret, Token cluster.SecretString
	Expires       time.Time
}

// NewSession issues temporary credentials. The caller must have authorized sts:AssumeRole. A temporary identity cannot
// create a session.
func (a *Authority) NewSession(ctx context.Context, who *Identity, req *SessionRequest) (Session, error) {
	const op = "iam.new_session"
	if who == nil || who.Temporary {
		return Session{}, oerr.Errorf(op, oerr.PermissionDenied, "only a permanent access key can create a session")
	}
	v := a.cfg.Source.View()
	if r := v.Roles[foldName(req.Role)]; r != nil && who.key.role == "" { // the caller expects that role's rights
		return Session{}, oerr.Errorf(op, oerr.PermissionDenied, "only a web identity token can assume the role %s, and this session "+
			"would have all of your own rights: to get those, name a role that does not exist, and narrow them with a session policy", r.Name)
	}
	claims, err := a.sessionClaims(ctx, req)
	if err != nil {
		return Session{}, err
	}
	if _, valid := a.resolve(v, who.key); !valid {
		return Session{}, oerr.E(op, oerr.PermissionDenied, ErrUnknownKey)
	}
	claims.key, claims.secret = who.key, cluster.SecretString(newSecret())
	if r := v.Roles[who.key.role]; r != nil {
		if seconds(req.Duration) > r.MaxSession {
			return Session{}, oerr.Errorf(op, oerr.InvalidArgument, "a session of role %s may last at most %d seconds", r.Name, r.MaxSession)
		}
		claims.subject, claims.expires = who.Subject, min(claims.expires, a.cfg.Now().Unix()+r.MaxSession)
	} else if c := v.Keys[who.key.accessKey]; c.Expires != 0 {
		claims.expires = min(claims.expires, c.Expires/1000)
	}
	accessKey := iamapi.SessionKeyPrefix + rand.Text()[:20]
	token, err := sealToken(a.cfg.Keys().Current.SealKey, v.ClusterID, accessKey, claims)
	if err != nil {
		return Session{}, oerr.Wrap(op, err)
	}
	return Session{AccessKey: accessKey, Secret: claims.secret, Token: cluster.SecretString(token), Expires: time.Unix(claims.expires, 0).UTC()}, nil
}

// sessionClaims checks a request, and returns the claims that follow from it.
func (a *Authority) sessionClaims(ctx context.Context, req *SessionRequest) (*claims, error) {
	const op = "iam.new_session"
	duration := cmp.Or(req.Duration, DefaultSession)
	switch {
	case duration < MinSession || duration > MaxSession:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "a session must last %.0f to %.0f seconds", MinSession.Seconds(), MaxSession.Seconds())
	case len(req.Name) > MaxSessionName:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "a session name may have at most %d bytes", MaxSessionName)
	case len(req.PolicyNames) > MaxSessionPolicyNames:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "a session may name at most %d policies", MaxSessionPolicyNames)
	}
	c := &claims{name: req.Name, expires: a.cfg.Now().Add(duration).Unix(), policy: req.Policy}
	if req.Policy != "" {
		if _, err := ParseSessionPolicy(req.Policy); err != nil {
			return nil, oerr.Wrap(op, err)
		}
		if compact := new(bytes.Buffer); json.Compact(compact, []byte(req.Policy)) == nil {
			c.policy = compact.String()
		}
	}
	size := len(c.policy)
	for _, name := range req.PolicyNames {
		c.policyNames = append(c.policyNames, foldName(name))
		size += len(name)
	}
	if size > MaxSessionPolicy {
		return nil, oerr.Errorf(op, oerr.InvalidArgument,
			"the session policies have %d bytes, but the limit is %d: store the policy and pass its name", size, MaxSessionPolicy)
	}
	if len(c.policyNames) == 0 {
		return c, nil
	}
	v, err := a.current(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range c.policyNames {
		if policyDocument(v, name) == "" {
			return nil, oerr.Errorf(op, oerr.NoSuchEntity, "there is no policy %.80q", name)
		}
	}
	return c, nil
}

// session is an opened token. It says nothing about whether its key is still valid.
type session struct {
	claims
	accessKey   string
	sealedUnder uint32         // the key generation that opened the token; the session ends with it
	inline      *policy.Policy // nil if the session has no inline policy
	last        atomic.Pointer[Identity]
}

// sessionIdentity returns a session's identity, or nil if its key or role is no longer valid.
func (a *Authority) sessionIdentity(v *cluster.View, s *session) (_ *Identity, err error) {
	u, valid := a.resolve(v, s.key)
	if !valid {
		return nil, nil
	}
	if who := s.last.Load(); who != nil && (u == nil || slices.Equal(who.RDMANetworks, u.RDMANetworks)) {
		return who, nil
	}
	var owner *Identity
	if s.key.role != "" {
		owner = roleIdentity(v.Roles[s.key.role], u, s.subject)
	} else if owner, err = a.identityOf(v, v.Keys[s.key.accessKey], u); err != nil {
		return nil, err
	}
	who := *owner
	who.AccessKey = s.accessKey
	who.Secret = s.secret
	who.Temporary = true
	who.session = s
	s.last.Store(&who)
	return &who, nil
}

// openSession returns the session of a token that this cluster issued for accessKey and that has not expired.
func (a *Authority) openSession(accessKey, token string) (*session, error) {
	const op = "iam.identify"
	keys := a.cfg.Keys()
	s, ok := a.sessions.get(token)
	if !ok || !keys.Has(s.sealedUnder) {
		c, generation, ok := openTokenWith(keys, a.cfg.Source.View().ClusterID, accessKey, token)
		if !ok {
			return nil, oerr.E(op, oerr.PermissionDenied, ErrInvalidToken)
		}
		s = &session{claims: *c, accessKey: strings.Clone(accessKey), sealedUnder: generation}
		if c.policy != "" {
			var err error
			if s.inline, err = policy.Parse([]byte(c.policy), policy.Identity, ""); err != nil {
				return nil, oerr.E(op, oerr.PermissionDenied, ErrInvalidToken)
			}
		}
		a.sessions.put(strings.Clone(token), s, len(token))
	}
	switch {
	case s.accessKey != accessKey:
		return nil, oerr.E(op, oerr.PermissionDenied, ErrInvalidToken)
	case a.cfg.Now().Unix() >= s.expires:
		return nil, oerr.E(op, oerr.PermissionDenied, ErrExpiredToken)
	}
	return s, nil
}
