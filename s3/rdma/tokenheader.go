package rdma

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// Clients put the same token into one of three headers: HeaderToken, HeaderInfo or HeaderDescriptor.
// Everything that asks whether a request names client memory goes through this file, so that
// authorization, deadlines and the gate cannot disagree. A request with two of them is declined.

// Headers of versitygw 1.8.0's client. Signature Version 4 need not cover names outside x-amz-, so
// such a request is served only when its signature covers all three.
const (
	HeaderDescriptor        = "X-Cuobj-Rdma-Descr"       // the token
	HeaderDescriptorSize    = "X-Cuobj-Content-Length"   // the token's size again, in decimal
	HeaderDescriptorAddress = "X-Cuobj-Remote-Buf-Start" // the token's address again, in decimal
)

// tokenHeader returns the header that carries the token, or "" if there is none.
func tokenHeader(h http.Header) string {
	for _, name := range [...]string{HeaderToken, HeaderInfo, HeaderDescriptor} {
		if h[name] != nil {
			return name
		}
	}
	return ""
}

// HasToken reports whether request headers name client memory in one of the protocols that are served.
func HasToken(h http.Header) bool { return tokenHeader(h) != "" }

// ReadToken parses the token in request headers. It does not check that they are signed.
func ReadToken(h http.Header) (Token, error) {
	name := tokenHeader(h)
	t, err := one(h[name])
	if err != nil || name != HeaderDescriptor {
		return t, err
	}
	// versitygw's server trusts these two headers over the token. If they differ from it, the
	// client means other memory than the token names.
	if err := expectDecimal(h, HeaderDescriptorSize, uint64(t.Size), "size"); err != nil {
		return Token{}, err
	}
	if err := expectDecimal(h, HeaderDescriptorAddress, t.Addr, "address"); err != nil {
		return Token{}, err
	}
	return t, nil
}

// expectDecimal checks that a header repeats a field of the token. Its error quotes no value.
func expectDecimal(h http.Header, name string, want uint64, field string) error {
	if values := h[name]; len(values) == 1 {
		if got, err := strconv.ParseUint(values[0], 10, 64); err == nil && got == want {
			return nil
		}
	}
	return fmt.Errorf("%s must be given once, and must be the token's %s in decimal", strings.ToLower(name), field)
}

// unsignedAdvice says which headers the signature of a request must cover but does not, or is "".
// Package auth has already required that of HeaderToken.
func (r *Request) unsignedAdvice() string {
	switch name := tokenHeader(r.Header); {
	case name == HeaderInfo && !r.InfoSigned:
		return "x-rdma-info must be among the signed headers"
	case name == HeaderDescriptor && !r.DescriptorSigned:
		return "x-cuobj-rdma-descr, x-cuobj-content-length and x-cuobj-remote-buf-start must be among the signed headers"
	}
	return ""
}
