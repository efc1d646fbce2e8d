package rdma

import (
	"encoding/base64"
	"net/http"
	"strings"

	"objstore/internal/edge/clientwait"
)

// Headers of the protocol that is spoken.
const (
	HeaderToken = "X-Amz-Rdma-Token"
	HeaderReply = "X-Amz-Rdma-Reply"
	HeaderBytes = "X-Amz-Rdma-Bytes-Transferred"
	headerAgent = "X-Amz-Rdma-Agent" // NooBaa's clients name their library: cuobj
	agentCuObj  = "cuobj"

	// HeaderInfo carries the token for NIXL's Dell ObjectScale engine. It is served only when the signature covers it.
	HeaderInfo = "X-Rdma-Info"
	// HeaderReason, in a response, is the reason of a decline or of a failed transfer.
	HeaderReason = "X-Amz-Rdma-Reason"
	// HeaderTimeout is a client's promise, in whole seconds from MinTimeout to MaxTimeout: for that long after sending the
	// request it does not reuse the buffer, unless the node's own response has arrived or it has revoked access to the
	// memory. A proxy's error does not release the buffer.
	HeaderTimeout = "X-Amz-Rdma-Timeout"
)

// Bounds of HeaderTimeout.
const (
	MinTimeout = clientwait.MinTimeout
	MaxTimeout = clientwait.MaxTimeout
)

// Headers of protocols that are recognised and declined.
const (
	HeaderProtocol  = "X-Amz-Rdma-Protocol" // AMD hipObject; it expects HeaderStatus in the answer
	HeaderStatus    = "X-Amz-Rdma-Protocol-Status"
	StatusUnsupport = "unsupported"
	headerMetaToken = "X-Amz-Meta-Rdma-Token" // Dell's performance tool: the same token as user metadata
	prefixCuObj     = "X-Cuobj-"              // versitygw; only HeaderDescriptor and its two companions are served
	headerRCToken   = "X-Amz-Rc-Rdma-Token"   // AMD hipObject, version 3
	prefixRDMA      = "X-Amz-Rdma-"
)

// Requested reports whether request headers ask for RDMA, by any protocol.
func Requested(h http.Header) bool { return h[HeaderToken] != nil || ForeignRequest(h) }

// ForeignRequest reports whether request headers ask for RDMA by a protocol whose clients may not read HeaderReply. That
// includes HeaderInfo and HeaderDescriptor. Such a client takes any 2xx status for a completed transfer.
func ForeignRequest(h http.Header) bool {
	if _, foreign := foreignHeader(h, true); foreign || h[HeaderInfo] != nil || h[HeaderDescriptor] != nil {
		return true
	}
	_, err := one(h[HeaderToken])
	return IsForeign(err)
}

// foreignHeader finds a header that asks for RDMA in a way that is not spoken here. empty says that the request's body is
// empty: only then is a token in user metadata more than metadata.
func foreignHeader(h http.Header, empty bool) (string, bool) {
	carrier := tokenHeader(h)
	for name, values := range h {
		switch {
		case name == carrier:
		case (name == HeaderTimeout || name == HeaderClosingRead) && carrier != "":
		case (name == HeaderDescriptorSize || name == HeaderDescriptorAddress) && carrier == HeaderDescriptor:
		case name == headerAgent:
			if len(values) != 1 || values[0] != agentCuObj {
				return name, true
			}
		case name == HeaderInfo, strings.HasPrefix(name, prefixCuObj), strings.HasPrefix(name, prefixRDMA):
			return name, true
		case name == headerRCToken:
			return name, true
		case name == headerMetaToken && empty && len(values) == 1:
			if _, err := ParseToken(values[0]); err == nil || IsForeign(err) {
				return name, true
			}
		}
	}
	return "", false
}

// foreignToken recognises tokens of other protocols: AMD hipObject's (88 hexadecimal digits first), the test shim of
// elbencho (rc: and a queue pair), experiments of Ceph's (ofi1 or uet1 as the third field), and a descriptor in base64.
func foreignToken(s string) bool {
	part := strings.SplitN(s, ":", 4)
	switch {
	case len(part[0]) == 88 && isHex(part[0]):
		return true
	case part[0] == "rc" && len(part) > 1 && len(part[1]) == 32 && isHex(part[1]):
		return true
	case len(part) > 2 && (part[2] == "ofi1" || part[2] == "uet1"):
		return true
	case len(part) > 1:
		return false
	}
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil || len(b) < dcLen {
		return false
	}
	_, err = parseDC(string(b[:dcLen]))
	return err == nil
}

func isHex(s string) bool {
	for i := range len(s) {
		if c := s[i] | 0x20; (s[i] < '0' || s[i] > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return s != ""
}
