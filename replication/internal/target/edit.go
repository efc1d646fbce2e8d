package target

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/parse"
	"objstore/internal/edge/arn"
)

// draft is a copy of a target, with its secret, while a request is applied to it.
type draft struct {
	cluster.Target
	secret secret
}

// edit applies a request. Its errors describe bad input, and quote no secret.
func (d *draft) edit(v *cluster.View, req admin.TargetRequest) error {
	switch {
	case !d.Kind.Valid() || (d.URL == "" && req.URL == ""):
		return errors.New("a target needs a URL and a kind, which is s3, webhook or nats")
	case req.Kind != "" && arn.Kind(req.Kind) != d.Kind:
		return fmt.Errorf("target %s is of kind %s, which cannot change: add another target", d.Name, d.Kind)
	}
	if err := d.editAddress(req); err != nil {
		return err
	}
	if req.Key != nil {
		d.secret.credentials = credentials(*req.Key)
	}
	return errors.Join(d.secret.check(d.Kind), d.editOptions(req), d.editCA(req.CA), d.editUsers(v, req))
}

func (d *draft) editAddress(req admin.TargetRequest) error {
	if req.URL == "" {
		return nil
	}
	origin, path, err := splitURL(d.Kind, req.URL)
	if err != nil {
		return err
	}
	// Tokens and passwords are sent as they are, so a new address would be a way to read them.
	if origin != d.URL && req.Key == nil && d.secret.Token+d.secret.Password != "" {
		return errors.New("a stored token or password is never sent to another address: give it again with --key-file, or pass --no-key")
	}
	d.URL, d.secret.Path = origin, path
	return nil
}

func (d *draft) editOptions(req admin.TargetRequest) error {
	if req.Region != nil {
		d.Region = *req.Region
	}
	if req.BytesPerSecond != nil {
		d.BytesPerSec = *req.BytesPerSecond
	}
	if req.Subject != "" {
		d.Subject = req.Subject
	}
	badToken := func(s string) bool { return s == "" || s == "*" || s == ">" || strings.ContainsFunc(s, isBlank) }
	switch {
	case d.Kind != arn.S3 && (d.Region != "" || d.BytesPerSec != 0):
		return errors.New("only an S3 target takes --region and --rate")
	case !isWord(d.Region) || strings.ContainsAny(d.Region, "/,"):
		return fmt.Errorf("invalid region %.80q: use a name such as us-east-1", d.Region)
	case d.Kind != arn.NATS && d.Subject != "":
		return errors.New("only a NATS target takes --subject")
	case d.Kind == arn.NATS && d.Subject == "":
		return errors.New("a NATS target needs --subject, with a subject that a JetStream stream stores")
	case d.Kind == arn.NATS && (d.Subject[0] == '$' || slices.ContainsFunc(strings.Split(d.Subject, "."), badToken)):
		return fmt.Errorf("invalid subject %.80q: use words separated by dots, without spaces, wildcards or a leading $", d.Subject)
	}
	return nil
}

func isBlank(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }

func (d *draft) editCA(ca *string) error {
	if ca == nil {
		return nil
	}
	var pem []byte
	for line := range strings.Lines(*ca) { // text pasted from YAML is indented
		pem = append(pem, parse.Trim(line)+"\n"...)
	}
	switch d.CA = cluster.Bytes(pem); {
	case d.CA == "":
	case strings.Contains(*ca, "PRIVATE KEY"):
		return errors.New("the CA file has a private key: pass only the certificate")
	case !x509.NewCertPool().AppendCertsFromPEM(pem):
		return errors.New("the CA file has no certificate in PEM format")
	case strings.HasPrefix(d.URL, "http:"):
		return errors.New("a CA has no effect on a URL with http://: use https://")
	}
	return nil
}

func (d *draft) editUsers(v *cluster.View, req admin.TargetRequest) error {
	d.Users = slices.DeleteFunc(slices.Clone(d.Users), func(id string) bool { return v.UsersByID[id] == nil })
	for _, name := range req.AddUsers {
		switch u := v.Users[cluster.FoldName(name)]; {
		case cluster.FoldName(name) == cluster.RootName: // needs no grant
		case u == nil:
			return fmt.Errorf("there is no user %.80q: --user names a user of this cluster, and --key-file gives the target's credentials",
				strings.Split(name, ":")[0]) // curl's --user takes a password after a colon
		case !slices.Contains(d.Users, u.ID):
			d.Users = append(d.Users, u.ID)
		}
	}
	for _, name := range req.RemoveUsers {
		u := v.Users[cluster.FoldName(name)]
		if u == nil || !slices.Contains(d.Users, u.ID) { // or a misspelling would pass for a revocation
			return fmt.Errorf("user %.80q has no grant for target %s: see objstore admin target list", name, d.Name)
		}
		d.Users = slices.DeleteFunc(d.Users, func(id string) bool { return id == u.ID })
	}
	return nil
}

// method names the way to authenticate, as admin.Target.Auth does. It is "" if the credentials are
// incomplete, or mix several ways.
func (c credentials) method() string {
	switch {
	case c == credentials{}:
		return "none"
	case c == credentials{AccessKey: c.AccessKey, SecretKey: c.SecretKey} && c.AccessKey != "" && c.SecretKey != "":
		return "access_key"
	case c == credentials{User: c.User, Password: c.Password} && c.User != "" && c.Password != "":
		return "password"
	case c == credentials{Token: c.Token}:
		return "token"
	case c == credentials{Creds: c.Creds}:
		return "creds"
	}
	return ""
}

func (c credentials) check(kind arn.Kind) error {
	switch m := c.method(); {
	case kind == arn.S3 && m != "access_key":
		return errors.New("an S3 target needs --key-file with an access key of that store, as objstore admin key create USER --json prints it there")
	case kind == arn.Webhook && m != "none" && m != "token" && m != "password":
		return errors.New("a webhook's key is either a token, or a user with a password")
	case kind == arn.NATS && (m == "" || m == "access_key"):
		return errors.New("a NATS key is either a token, a user with a password, or a .creds file")
	case strings.ContainsFunc(c.AccessKey+c.SecretKey+c.User+c.Password+c.Token, unicode.IsControl):
		return errors.New("the key has a line break or another control character: remove it")
	}
	return nil
}
