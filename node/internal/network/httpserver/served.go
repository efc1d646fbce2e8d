package httpserver

import "objstore/internal/edge/certpin"

// Fingerprint identifies the certificate that a client would get now. It is "" without TLS.
func (s *Server) Fingerprint() string {
	if s.certificate == nil {
		return ""
	}
	pair, _ := s.certificate.get(nil) // after a failed reload, it returns the previous pair
	return certpin.Of(pair.Certificate[0])
}
