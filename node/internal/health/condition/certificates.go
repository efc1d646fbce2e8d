package condition

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"objstore/admin"
	"objstore/internal/ident"
)

// A certificate is near its end in the last sixth of its lifetime. ACME clients and cert-manager
// renew with a third left, so a renewal that works never causes a warning: a 6-day certificate gets
// one day of notice, and a 90-day certificate 15 days. maxNotice keeps a 10-year certificate from
// being a warning for 20 months, which would teach operators to ignore it.
const (
	noticeShare = 6
	maxNotice   = 30 * 24 * time.Hour
)

// CertificateUse says what a node needs a certificate for.
type CertificateUse string

// The values of CertificateUse.
const (
	UseHTTPS     CertificateUse = "https"
	UseVaultCA   CertificateUse = "vault_ca"
	UseNode      CertificateUse = "node"
	UseClusterCA CertificateUse = "ca"
)

// Expiry is the end of a certificate's validity.
type Expiry struct {
	Name     string    `json:"name,omitempty"` // the subject, if the certificate is one of several
	Ends     time.Time `json:"ends"`
	WarnFrom time.Time `json:"warn_from"`
}

// FirstExpiry returns the expiry in a chain or a list of CAs that needs a warning first, or the
// zero value. It ignores a certificate whose successor, with the same subject, is in the list too.
func FirstExpiry(certs []*x509.Certificate) (first Expiry) {
	for _, c := range certs {
		succeeds := func(other *x509.Certificate) bool {
			return bytes.Equal(other.RawSubject, c.RawSubject) && other.IsCA == c.IsCA && other.NotAfter.After(c.NotAfter)
		}
		from := c.NotAfter.Add(-min(c.NotAfter.Sub(c.NotBefore)/noticeShare, maxNotice))
		if slices.ContainsFunc(certs, succeeds) || (!first.Ends.IsZero() && !from.Before(first.WarnFrom)) {
			continue
		}
		first = Expiry{Ends: c.NotAfter, WarnFrom: from}
		if len(certs) > 1 {
			first.Name = fmt.Sprintf("%.80s", c.Subject.String())
		}
	}
	return first
}

// ChainExpiry is FirstExpiry for a chain that is served. Clients get its first certificate, even if a renewed one follows.
func ChainExpiry(chain []*x509.Certificate) Expiry {
	first := FirstExpiry(chain)
	if leaf := FirstExpiry(chain[:1]); leaf.WarnFrom.Before(first.WarnFrom) {
		return leaf
	}
	return first
}

// ParseCertificates returns the certificates in PEM text. Like x509.CertPool, it skips invalid ones.
func ParseCertificates(text []byte) (certs []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			certs = append(certs, c)
		}
	}
	return certs
}

// Due reports whether the certificate needs a warning.
func (e Expiry) Due(now time.Time) bool { return !e.Ends.IsZero() && !now.Before(e.WarnFrom) }

// describe returns a clause such as "expires at 2030-01-02 03:04:05 UTC".
func (e Expiry) describe(now time.Time) string {
	text := "expires at " + utc(e.Ends)
	if now.After(e.Ends) {
		text = "expired at " + utc(e.Ends)
	}
	if e.Name != "" {
		text += fmt.Sprintf(" (subject %q)", e.Name)
	}
	return text
}

// certificateNotices has one finding for each use, however many nodes it concerns.
func (a *advisor) certificateNotices() (notices []finding) {
	for _, kind := range []struct {
		use  CertificateUse
		noun string
		fix  step
	}{
		{UseHTTPS, "the HTTPS certificate", say("Replace the files of --tls-cert and --tls-key. The nodes load them without a restart.")},
		{UseVaultCA, "a certificate from OBJ_KMS_VAULT_CA_FILE",
			say("Put its successor into that file, or delete it if Vault does not use it. Then restart one node at a time.")},
		{UseNode, "the internode certificate", say("Nodes renew it themselves, so check the log there for the cause.")},
		{UseClusterCA, "the cluster's CA certificate", step{Text: "Replace the cluster's keys", Command: "objstore admin cluster rotate-keys"}},
	} {
		expiry := func(id ident.Node) Expiry { return a.in.Reports[id].Certificates[kind.use] }
		due := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return !expiry(id).Due(a.in.Now) })
		if len(due) == 0 {
			continue
		}
		first := slices.MinFunc(due, func(x, y ident.Node) int { return expiry(x).Ends.Compare(expiry(y).Ends) })
		later := slices.DeleteFunc(slices.Clone(due), func(id ident.Node) bool { return expiry(id).Ends.Equal(expiry(first).Ends) })
		soonest := slices.DeleteFunc(slices.Clone(due), func(id ident.Node) bool { return slices.Contains(later, id) })
		text := fmt.Sprintf("on %s, %s %s", enumerate("node", a.names(soonest)), kind.noun, expiry(first).describe(a.in.Now))
		if len(later) > 0 {
			text += ", followed by " + enumerate("node", a.names(later))
		}
		notices = append(notices, notice(admin.KindCertificate, enumerate("node", a.names(due)), text, kind.fix))
	}
	return append(notices, a.storedCANotices()...)
}

// storedCANotices covers the CA certificates in group 0, which verify targets and OpenID Connect providers.
func (a *advisor) storedCANotices() (notices []finding) {
	check := func(subject, ca, fix string) {
		if e := FirstExpiry(ParseCertificates([]byte(ca))); e.Due(a.in.Now) {
			notices = append(notices, notice(admin.KindCertificate, subject, "a CA certificate of "+subject+" "+e.describe(a.in.Now),
				say("Give its successor with %s.", fix)))
		}
	}
	for _, name := range sortedKeys(a.v.Targets) {
		check("target "+name, string(a.v.Targets[name].CA), "--ca-file to objstore admin target set")
	}
	for _, key := range sortedKeys(a.v.Providers) {
		p := a.v.Providers[key]
		check("provider "+p.Name, string(p.CA), "--issuer-ca to objstore admin provider put, together with the provider's other settings")
	}
	return notices
}
