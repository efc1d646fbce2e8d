package target

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/edge/arn"
	"objstore/internal/oerr"
)

// Check connects to an endpoint, and reports why it would not accept replicas or events.
type Check func(context.Context, Endpoint) error

// Deps is what a Registry needs. Open needs only the first two.
type Deps struct {
	Source cluster.Source
	Keys   func() pki.Keyring

	NodeName string
	Checks   map[arn.Kind]Check
	// Buckets returns the names of the buckets whose rules name a target, and "NAME (deleted)" for a
	// deleted one with events to send there. It fails if a metadata group does not answer.
	Buckets func(ctx context.Context, target string) ([]string, error)
}

// Registry is one node's access to the targets in group 0.
type Registry struct{ deps Deps }

// New returns a Registry.
func New(deps Deps) *Registry { return &Registry{deps} }

// Open returns a target as this node knows it, without I/O. The error is NoSuchEntity if this node's
// view has none, which may be behind: iam.RuleGuard confirms an absence.
func (r *Registry) Open(name string) (Endpoint, error) {
	v := r.deps.Source.View()
	t, err := v.Target(name)
	if err != nil {
		return Endpoint{}, err
	}
	s, err := r.unseal(v, t)
	if err != nil {
		return Endpoint{}, err
	}
	return endpointOf(t, s), nil
}

// secret is the plaintext of cluster.Target.Sealed.
type secret struct {
	Path string `json:"path,omitempty"` // of a webhook, with the query
	credentials
}

type credentials struct {
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"`
	User      string `json:"user,omitempty"`
	Password  string `json:"password,omitempty"`
	Token     string `json:"token,omitempty"`
	Creds     string `json:"creds,omitempty"`
}

func (r *Registry) unseal(v *cluster.View, t *cluster.Target) (s secret, err error) {
	text, err := t.OpenSecret(r.deps.Keys(), v.ClusterID)
	if err == nil && json.Unmarshal([]byte(text), &s) != nil { // its error may quote the text
		err = oerr.Errorf("target.open", oerr.Corrupt, "the secret of target %s is not valid JSON", t.Name)
	}
	return s, err
}

func endpointOf(t *cluster.Target, s secret) Endpoint {
	e := Endpoint{Name: t.Name, Kind: t.Kind, Revision: t.Revision,
		URL: t.URL + s.Path, Region: t.Region, BytesPerSec: t.BytesPerSec, Subject: t.Subject,
		AccessKey: s.AccessKey, SecretKey: cluster.SecretString(s.SecretKey), User: s.User, Password: cluster.SecretString(s.Password),
		Token: cluster.SecretString(s.Token), Creds: cluster.SecretString(s.Creds)}
	if t.CA != "" {
		e.TLS = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
		e.TLS.RootCAs.AppendCertsFromPEM([]byte(t.CA))
	}
	return e
}
