package httpserver

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"objstore/keys/secretfile"
)

const certificateEvery = 10 * time.Second // between two looks whether the files have changed

// certificate is what clients are shown on the S3 and the admin port. It follows its files: a renewed one needs no restart.
type certificate struct {
	certFile, keyFile string
	log               *slog.Logger

	mu     sync.Mutex
	pair   *tls.Certificate
	stamps [2]stamp // of the files that pair is made of
	looked time.Time
	warned string // the last error that was logged
}

// stamp tells two states of a file apart.
type stamp struct {
	changed time.Time
	size    int64
}

// wrap puts TLS on a listener; a nil certificate leaves it in the clear.
func (c *certificate) wrap(l net.Listener) net.Listener {
	if c == nil {
		return l
	}
	// No HTTP/2: its flow control would stand between a slow client and the deadlines of bodies.
	return tls.NewListener(l, &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}, GetCertificate: c.get})
}

func (c *certificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.looked) >= certificateEvery {
		c.looked = time.Now()
		if s, err := c.stat(); err != nil || s != c.stamps {
			if err == nil {
				err = c.loadLocked()
			}
			if err != nil && err.Error() != c.warned { // perhaps half of it is written: the next look will tell
				c.warned = err.Error()
				c.log.Warn("the new TLS certificate cannot be used; still serving the previous one", "error", err)
			}
		}
	}
	return c.pair, nil
}

func (c *certificate) load() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.loadLocked()
}

// loadLocked keeps what there was when it fails.
func (c *certificate) loadLocked() error {
	s, err := c.stat() // before the content: what changes in between is read again
	if err != nil {
		return err
	}
	pair, err := c.read()
	if err != nil {
		return err
	}
	c.pair = pair
	c.warned = ""
	c.stamps = s
	c.looked = time.Now()
	c.log.Info("loaded TLS certificate", "file", c.certFile, "names", pair.Leaf.DNSNames, "addresses", pair.Leaf.IPAddresses, "expires", pair.Leaf.NotAfter)
	return nil
}

// read returns what the files hold now, if a node may start with it.
func (c *certificate) read() (*tls.Certificate, error) {
	pair, err := secretfile.ReadKeyPair(c.certFile, c.keyFile)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", c.certFile, c.keyFile, err)
	}
	if pair.Leaf == nil {
		if pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0]); err != nil {
			return nil, fmt.Errorf("%s: %w", c.certFile, err)
		}
	}
	if left := time.Until(pair.Leaf.NotAfter); left <= 0 {
		return nil, fmt.Errorf("%s: expired at %s", c.certFile, pair.Leaf.NotAfter.Format(time.RFC3339))
	}
	return &pair, nil
}

// CheckCertificateFiles returns the error with which Listen would refuse the TLS files now.
func (s *Server) CheckCertificateFiles() error {
	if s.certificate == nil {
		return nil
	}
	return CheckCertificate(s.certificate.certFile, s.certificate.keyFile)
}

// CheckCertificate returns the error with which Listen would refuse these TLS files. Without any, it returns nil.
func CheckCertificate(certFile, keyFile string) error {
	if certFile == "" {
		return nil
	}
	if _, err := (&certificate{certFile: certFile, keyFile: keyFile}).read(); err != nil {
		return fmt.Errorf("--tls-cert and --tls-key: %w", err)
	}
	return nil
}

// Certificates returns the chain that the next client would get, or nil without TLS.
func (s *Server) Certificates() (chain []*x509.Certificate) {
	if s.certificate == nil {
		return nil
	}
	pair, _ := s.certificate.get(nil) // it never fails
	for _, der := range pair.Certificate {
		if c, err := x509.ParseCertificate(der); err == nil { // the node sends the others unread
			chain = append(chain, c)
		}
	}
	return chain
}

func (c *certificate) stat() (s [2]stamp, err error) {
	var errs []error
	for i, f := range []string{c.certFile, c.keyFile} {
		fi, err := os.Stat(f)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		s[i] = stamp{fi.ModTime(), fi.Size()}
	}
	return s, errors.Join(errs...)
}
