package main

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"objstore/copier"
	"objstore/internal/base/parse"
	"objstore/internal/edge/sigv4"
)

const sourceKeyAdvice = "set SOURCE_ACCESS_KEY_ID and SOURCE_SECRET_ACCESS_KEY, or name an alias of mc"

// resolveSource reads the argument of migrate: an alias of mc or an address, and maybe BUCKET/FOLDER.
func resolveSource(e env, text string, anonymous bool) (s copier.Endpoint, path string, err error) {
	text = strings.TrimRight(parse.Trim(text), "/")
	host := 0
	if i := strings.Index(text, "://"); i >= 0 {
		host = i + len("://")
	}
	name, path, _ := strings.Cut(text[host:], "/")
	switch {
	case strings.Contains(name, "@") || (strings.Contains(name, ":") && strings.Contains(path, "@")):
		return s, "", errors.New("other users can see keys on the command line: " + sourceKeyAdvice +
			"; give a folder whose name has an @ with --prefix")
	case text[:host] == "s3://":
		return s, "", errors.New("s3:// names no store; give its address, as in https://s3.amazonaws.com/BUCKET/FOLDER")
	}
	text = text[:host] + name
	if !strings.ContainsAny(text, ":.") {
		if s, err = mcAlias(e, text); err != nil {
			return s, "", err
		}
	}
	if strings.HasPrefix(s.URL, "https:") {
		s.RootCAs = mcAuthorities(e)
	}
	if s.URL == "" {
		s.URL, s.AccessKey = text, parse.Trim(e.get("SOURCE_ACCESS_KEY_ID"))
		s.SecretKey, s.SessionToken = e.get("SOURCE_SECRET_ACCESS_KEY"), parse.Trim(e.get("SOURCE_SESSION_TOKEN"))
	}
	s.Anonymous = anonymous
	if anonymous {
		s.Credentials = sigv4.Credentials{}
	} else if s.AccessKey == "" || s.SecretKey == "" {
		return s, "", fmt.Errorf("no credentials for the source %q: %s; for a public bucket, pass --anonymous", text, sourceKeyAdvice)
	} else if _, err := parse.Secret(s.SecretKey); err != nil {
		return s, "", fmt.Errorf("the source's secret key: %w", err)
	}
	if s.URL, err = parse.Endpoint("9000")(s.URL); err != nil {
		return s, "", fmt.Errorf("the source's address: %w", err)
	}
	s.Region = parse.Trim(e.get("SOURCE_REGION"))
	return s, path, nil
}

func mcFolder(e env) string {
	return first(e.get("MC_CONFIG_DIR"), filepath.Join(e.get("HOME"), ".mc"))
}

// mcAuthorities returns the CAs that mc trusts. One that cannot be read shows in the handshake's error.
func mcAuthorities(e env) *x509.CertPool {
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	dir := filepath.Join(mcFolder(e), "certs", "CAs")
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		if pem, err := parse.TextFile(filepath.Join(dir, f.Name())); err == nil {
			pool.AppendCertsFromPEM(pem)
		}
	}
	return pool
}

// mcAlias looks for an alias where mc does. It returns zero if there is none.
func mcAlias(e env, name string) (s copier.Endpoint, err error) {
	if value := parse.Trim(e.get("MC_HOST_" + name)); value != "" {
		// The keys are not URL-encoded, and a secret may contain / and @.
		scheme, rest, _ := strings.Cut(value, "://")
		keys, host, hasKeys := strings.CutLast(rest, "@")
		if !hasKeys && strings.Contains(value, "://") { // a public store
			s.URL = value
			return s, nil
		} else if !hasKeys {
			return s, fmt.Errorf("MC_HOST_%s must have the form https://ACCESS_KEY:SECRET_KEY@HOST", name)
		}
		s.URL = scheme + "://" + host
		s.AccessKey, rest, _ = strings.Cut(keys, ":")
		s.SecretKey, s.SessionToken, _ = strings.Cut(rest, ":")
		return s, nil
	}
	path := filepath.Join(mcFolder(e), "config.json")
	text, err := parse.TextFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	} else if err != nil {
		return s, err
	}
	var config struct {
		Aliases map[string]struct{ URL, AccessKey, SecretKey, SessionToken string }
	}
	if err := json.Unmarshal(text, &config); err != nil {
		return s, fmt.Errorf("%s: %w", path, err)
	}
	a := config.Aliases[name]
	s.URL = a.URL
	s.AccessKey = a.AccessKey
	s.SecretKey = a.SecretKey
	s.SessionToken = a.SessionToken
	return s, nil
}
