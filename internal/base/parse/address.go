package parse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

var (
	hostName = regexp.MustCompile(`^[\pL\pN_][\pL\pN_-]*(\.[\pL\pN_][\pL\pN_-]*)*\.?$`)
	digits   = regexp.MustCompile(`^[0-9]+$`)
	zoneName = regexp.MustCompile(`^[\w.:+=~-]*$`) // an interface's name or index, as a URL can hold it
)

// Addr is a network address. Parts that were not given are empty.
type Addr struct {
	Scheme string // "http", "https" or "tcp"
	Host   string // a name, or an IP address without brackets
	Port   string
}

// HostPort returns the address in the form that net.Dial and net.Listen take.
func (a Addr) HostPort() string { return net.JoinHostPort(a.Host, a.Port) }

// Address reads [SCHEME://][HOST][:PORT][/]. A number alone is a port. Host names are not resolved.
func Address(text string) (Addr, error) {
	a, err := splitAddress(Trim(text))
	if err != nil {
		return Addr{}, invalidAddress(text, err.Error())
	}
	return a, nil
}

// invalidAddress leaves out the parts of a URL that may hold a secret: the user information and the query.
func invalidAddress(text, why string) error {
	if _, after, ok := strings.CutLast(text, "@"); ok {
		text = "...@" + after
	}
	if before, _, ok := strings.Cut(text, "?"); ok {
		text = before + "?..."
	}
	return fmt.Errorf("invalid address %q: %s", text, why)
}

func splitAddress(rest string) (a Addr, err error) {
	if scheme, after, ok := strings.Cut(rest, "://"); ok {
		if a.Scheme, err = Choice("http", "https", "tcp")(scheme); err != nil {
			return a, errors.New("the scheme is not supported; use HOST:PORT")
		}
		rest = after
	}
	rest = strings.TrimRight(rest, "/")
	ip, ipErr := IP(rest)
	switch {
	case rest == "":
		return a, errors.New("it is empty; use HOST:PORT")
	case strings.Contains(rest, "@"):
		return a, errors.New("it has a user name or password; use only HOST:PORT")
	case strings.ContainsAny(rest, "/?#"):
		return a, errors.New("it has a path or query; use only HOST:PORT")
	case strings.ContainsAny(rest, ",; \t\r\n"):
		return a, errors.New("it contains a space or separator; use one HOST:PORT")
	case ipErr == nil:
		a.Host = ip
		return a, nil
	case digits.MatchString(rest):
		rest = ":" + rest
	case !strings.Contains(rest, ":"):
		a.Host = rest
		return a, checkHost(a.Host)
	}
	if a.Host, a.Port, err = net.SplitHostPort(rest); err != nil {
		return a, errors.New("use HOST:PORT, or [ADDRESS]:PORT for IPv6")
	}
	port, err := net.DefaultResolver.LookupPort(context.Background(), "tcp", a.Port) // reads only /etc/services
	if err != nil {
		return a, errors.New("the port must be a number from 1 to 65535")
	}
	a.Port = strconv.Itoa(port)
	return a, checkHost(a.Host)
}

func isIP(text string) bool {
	a, err := netip.ParseAddr(text)
	return err == nil && zoneName.MatchString(a.Zone())
}

func checkHost(host string) error {
	if isIP(host) || host == "" {
		return nil
	}
	if !hostName.MatchString(host) || strings.Trim(host, "0123456789.") == "" {
		return fmt.Errorf("%q is neither a host name nor an IP address", host)
	}
	return nil
}

// IP reads an IP address, with or without brackets, and returns it without them.
func IP(text string) (string, error) {
	ip := Trim(text)
	if strings.HasPrefix(ip, "[") && strings.HasSuffix(ip, "]") {
		ip = ip[1 : len(ip)-1]
	}
	if !isIP(ip) {
		return "", invalidAddress(text, "use an IP address, such as 127.0.0.1")
	}
	return ip, nil
}

// Listen reads an address to listen on. An empty host means all interfaces.
func Listen(defaultPort string) Func[Addr] {
	return func(text string) (Addr, error) {
		a, err := Address(text)
		a.Port = cmp.Or(a.Port, defaultPort)
		return a, err
	}
}

// Peer reads the address of another node or agent and returns HOST or HOST:PORT. The scheme is ignored, because these
// connections always use TLS.
func Peer(text string) (string, error) {
	a, err := Address(text)
	switch {
	case err != nil:
		return "", err
	case a.Host == "" && !strings.HasPrefix(Trim(text), ":"): // :PORT is this machine, as in net.Dial
		return "", invalidAddress(text, "the host is missing; use HOST:PORT")
	case a.Port == "0":
		return "", invalidAddress(text, "the port must be a number from 1 to 65535")
	case a.Port == "":
		return a.Host, nil
	}
	return a.HostPort(), nil
}

// Endpoint reads the address of an HTTP server and returns its URL without a trailing slash. An address without a
// scheme gets http and, if it has no port, defaultPort. A URL without a port keeps the standard port of its scheme.
func Endpoint(defaultPort string) Func[string] {
	return func(text string) (string, error) {
		u, err := url.Parse(strings.TrimRight(Trim(text), "/"))
		isURL := err == nil && u.Scheme != "" && u.Host != "" && u.Path == "" && !strings.ContainsAny(text, "?#")
		if isURL {
			text = u.Scheme + "://" + strings.TrimSuffix(u.Host, ":")
		}
		a, err := Address(text)
		switch {
		case err != nil:
			return "", err
		case a.Scheme == "tcp":
			return "", invalidAddress(text, "use http:// or https://")
		case a.Scheme == "" && a.Port == "443":
			return "", invalidAddress(text, "port 443 suggests TLS; start the address with https:// or http://")
		}
		if _, err := Peer(text); err != nil && !isURL {
			return "", err
		}
		if !isURL {
			a.Port = cmp.Or(a.Port, defaultPort)
			u = &url.URL{Scheme: cmp.Or(a.Scheme, "http"), Host: a.HostPort()}
		}
		return u.String(), nil
	}
}

// WithoutUser returns a result of Endpoint without its user name and password, for display.
func WithoutUser(endpoint string) string {
	scheme, rest, ok := strings.Cut(endpoint, "://")
	if !ok {
		return endpoint
	}
	return scheme + "://" + rest[strings.LastIndex(rest, "@")+1:]
}
