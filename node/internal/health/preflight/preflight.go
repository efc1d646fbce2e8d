// Package preflight finds what will break a node that works today.
//
// A node reads most of its key files only when it starts. A provisioning script that overwrites one
// on every node thus does no harm until the next power failure, and then no node starts. So a
// Checker keeps repeating that part of the start (files.go), and notes when the certificates in use
// expire. Package condition turns the results of all nodes into warnings.
//
// Invariant: the start and the check read the files with the same functions, so a file is reported
// exactly if a start would refuse it.
package preflight

import (
	"context"
	"crypto/x509"
	"log/slog"
	"sync/atomic"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/base/cadence"
	"objstore/internal/base/parse"
	"objstore/internal/base/retry"
	"objstore/internal/config"
	"objstore/node/internal/health/condition"
)

const (
	checkInterval = 10 * time.Second
	// internodeNotice is long, because replacing the cluster's CA needs every node and new access keys.
	internodeNotice = 365 * 24 * time.Hour
)

// HTTPS is the node's client ports.
type HTTPS interface {
	// Certificates returns the chain in use, or nil without TLS.
	Certificates() []*x509.Certificate
	// CheckCertificateFiles returns the error with which a start would refuse the files.
	CheckCertificateFiles() error
}

// Sealer seals the node's folders with the node key.
type Sealer interface {
	// Follow takes the key file's present content, or nil if it has none. It fails if that would not open the folders.
	Follow(file *pki.NodeKey) error
	KeyID() string
}

// Config holds what a Checker needs.
type Config struct {
	Settings    *config.Settings
	Credentials *pki.Credentials
	HTTPS       HTTPS
	Sealer      Sealer
	Log         *slog.Logger
}

// Checker checks one node. Report and Expiries answer from memory, and may be called concurrently.
type Checker struct {
	cfg     Config
	vaultCA condition.Expiry // as of the start, because the Vault client does not read the file again
	last    atomic.Pointer[condition.Preflight]
	logged  map[condition.CertificateUse]time.Time // the expiries that the log has
}

// New returns a Checker. Run starts it.
func New(cfg Config) *Checker {
	c := &Checker{cfg: cfg, logged: map[condition.CertificateUse]time.Time{}}
	c.last.Store(&condition.Preflight{Settings: cfg.Settings.Shared()})
	if cfg.Settings.KMSVaultURL != "" && cfg.Settings.KMSVaultCAFile != "" {
		text, _ := parse.PEMFile(cfg.Settings.KMSVaultCAFile) // check reports a bad file
		c.vaultCA = condition.FirstExpiry(condition.ParseCertificates(text))
	}
	return c
}

// Report returns the result of the last check. The caller must not change the maps.
func (c *Checker) Report() condition.Preflight {
	report := *c.last.Load()
	report.NodeKeyID = c.cfg.Sealer.KeyID()
	return report
}

// Expiries returns the ends of the certificates that the operator has supplied, by use.
func (c *Checker) Expiries() map[string]time.Time {
	ends := map[string]time.Time{}
	for _, use := range []condition.CertificateUse{condition.UseHTTPS, condition.UseVaultCA} {
		if e, ok := c.last.Load().Certificates[use]; ok {
			ends[string(use)] = e.Ends
		}
	}
	return ends
}

// Run checks the node at once, and then every 10 seconds until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	for wait := time.Duration(0); retry.Pause(ctx, cadence.Align(wait)); wait = checkInterval {
		c.check(time.Now())
	}
}

func (c *Checker) check(now time.Time) {
	last := c.last.Load()
	next := &condition.Preflight{Settings: last.Settings, BadFiles: c.badFiles(), Certificates: c.certificates()}
	c.last.Store(next)
	for file, cause := range next.BadFiles {
		if cause != last.BadFiles[file] {
			c.cfg.Log.Warn("this node would fail to start again", "error", cause)
		}
	}
	for use, e := range next.Certificates {
		if e.Due(now) && !e.Ends.Equal(c.logged[use]) {
			c.logged[use] = e.Ends
			c.cfg.Log.Warn("a certificate is near its end", "use", use, "expires", e.Ends)
		}
	}
}

func (c *Checker) badFiles() map[string]string {
	// A drive that hangs must not stop the check. Data folders are recognized without their list.
	files, errs := readFiles(c.cfg.Settings, nil)
	if err := c.cfg.Sealer.Follow(files.NodeKey); err != nil { // never for a file that cannot be read
		errs[condition.NodeKeyFile] = err
	}
	errs["--tls-cert"] = c.cfg.HTTPS.CheckCertificateFiles()
	bad := map[string]string{}
	for file, err := range errs {
		if err != nil {
			bad[file] = err.Error()
		}
	}
	return bad
}

func (c *Checker) certificates() map[condition.CertificateUse]condition.Expiry {
	internode := func(ends time.Time) condition.Expiry {
		return condition.Expiry{Ends: ends, WarnFrom: ends.Add(-internodeNotice)}
	}
	creds := c.cfg.Credentials
	all := map[condition.CertificateUse]condition.Expiry{condition.UseClusterCA: internode(creds.CAExpiry())}
	if creds.Expiry().Before(creds.CAExpiry()) { // otherwise only a new CA helps
		all[condition.UseNode] = internode(creds.Expiry())
	}
	if chain := c.cfg.HTTPS.Certificates(); len(chain) > 0 {
		all[condition.UseHTTPS] = condition.ChainExpiry(chain)
	}
	if !c.vaultCA.Ends.IsZero() {
		all[condition.UseVaultCA] = c.vaultCA
	}
	return all
}
