package dnscache

import (
	"errors"
	"fmt"
	"net"
	"os"
)

// lookupError is a failure to resolve a name.
type lookupError struct {
	host  string
	cause error // nil if the answer was empty
}

func (e *lookupError) Error() string {
	return fmt.Sprintf("DNS lookup of %s failed: %s", e.host, e.reason())
}

func (e *lookupError) reason() string {
	dns, isDNS := errors.AsType[*net.DNSError](e.cause)
	switch {
	case e.notFound():
		return "no such name"
	case os.IsTimeout(e.cause):
		return "no name server answered in time"
	case isDNS && dns.Server != "":
		return fmt.Sprintf("name server %s: %s", dns.Server, dns.Err)
	}
	return e.cause.Error()
}

func (e *lookupError) notFound() bool {
	dns, isDNS := errors.AsType[*net.DNSError](e.cause)
	return e.cause == nil || (isDNS && dns.IsNotFound)
}

// Unresolved reports whether err means that no address is known for a name, so nothing was dialled.
func Unresolved(err error) bool {
	_, failed := errors.AsType[*lookupError](err)
	return failed
}

// Inconclusive is Unresolved, except for a name that is known not to exist. A caller must not
// conclude from such an error that the host is down.
func Inconclusive(err error) bool {
	e, failed := errors.AsType[*lookupError](err)
	return failed && !e.notFound()
}
